//! The file of settings, whose fields have the names of flags.

use std::{ffi::OsString, fs::File, io::Read, path::Path};

use clap::{Arg, ArgMatches, Command, parser::ValueSource};
use toml::{Table, Value};

use crate::commands::{Trouble, text};

const FILE_BYTES_MAX: u64 = 1 << 20;

/// Returns `arguments` with a flag added for each setting in the file that neither the command line
/// nor the environment has set. `matches` is the result of parsing `arguments` with `program`.
///
/// The file may have the global flags and those of `kv serve`, which other subcommands ignore.
pub fn add_from_file(
    path: &Path,
    (program, matches): (&Command, &ArgMatches),
    mut arguments: Vec<OsString>,
) -> Result<Vec<OsString>, Trouble> {
    let in_file = |why: String| format!("{}: {why}", text(path.as_os_str().as_encoded_bytes()));
    let of_serve = program.find_subcommand("serve").into_iter().flat_map(Command::get_arguments);
    let is_setting = |flag: &&Arg| {
        !flag.is_hide_set() && !matches!(flag.get_long(), None | Some("config" | "json"))
    };
    let flags: Vec<&Arg> = program.get_arguments().chain(of_serve).filter(is_setting).collect();
    let mut seen = Vec::new();
    for (field, value) in read(path).map_err(in_file)? {
        let name = field.replace('_', "-");
        let Some(flag) = flags.iter().find(|flag| flag.get_long() == Some(&name)) else {
            let known: Vec<&str> = flags.iter().filter_map(|flag| flag.get_long()).collect();
            let (field, known) = (text(field.as_bytes()), known.join(", "));
            return Err(
                in_file(format!("`{field}` is not a setting; the settings are {known}")).into()
            );
        };
        if seen.contains(&name) {
            return Err(in_file(format!("`{name}` is set twice; keep one")).into());
        }
        let argument = argument(flag, &name, value).map_err(in_file)?;
        seen.push(name);
        let scope =
            if flag.is_global_set() { Some(matches) } else { matches.subcommand_matches("serve") };
        let source = scope.map(|scope| scope.value_source(flag.get_id().as_str()));
        if let (Some(argument), Some(None | Some(ValueSource::DefaultValue))) = (argument, source) {
            // Arguments at the end would belong to the command of `kv lock`.
            arguments
                .insert(if flag.is_global_set() { 1 } else { arguments.len() }, argument.into());
        }
    }
    Ok(arguments)
}

fn read(path: &Path) -> Result<Table, String> {
    let mut bytes = Vec::new();
    let read = File::open(path).and_then(|it| it.take(FILE_BYTES_MAX + 1).read_to_end(&mut bytes));
    if read.map_err(|error| format!("cannot read the settings: {error}"))? as u64 > FILE_BYTES_MAX {
        return Err("the file is larger than 1 MiB; check the path".into());
    }
    let contents = decode(&bytes).ok_or("the file is not text; save it as UTF-8 or UTF-16")?;
    toml::from_str(&contents).map_err(|error| error.to_string().trim_end().to_owned())
}

/// Decodes UTF-8 or UTF-16, with or without a byte-order mark.
fn decode(bytes: &[u8]) -> Option<String> {
    let utf16 = |unit: fn([u8; 2]) -> u16| {
        let (pairs, []) = bytes.as_chunks() else { return None };
        String::from_utf16(&pairs.iter().copied().map(unit).collect::<Vec<_>>()).ok()
    };
    // A TOML file starts with an ASCII character, and never has a zero.
    let contents = match bytes {
        [0xff, 0xfe, ..] | [1..=0x7f, 0, ..] => utf16(u16::from_le_bytes),
        [0xfe, 0xff, ..] | [0, ..] => utf16(u16::from_be_bytes),
        _ => String::from_utf8(bytes.into()).ok(),
    }?;
    Some(contents.trim_start_matches('\u{feff}').replace("\r\n", "\n"))
}

/// Converts a setting to a flag, or to `None` if the setting is off.
fn argument(flag: &Arg, name: &str, value: Value) -> Result<Option<String>, String> {
    let scalar = |value: Value| match value {
        Value::String(text) => Ok(text),
        Value::Integer(number) => Ok(number.to_string()),
        other => Err(format!(
            "`{name}` has the type {}; use a string or a whole number",
            other.type_str()
        )),
    };
    let takes_value = flag.get_action().takes_values();
    let may_be_bare = !takes_value || flag.get_num_args().is_some_and(|it| it.min_values() == 0);
    let parts: Result<Vec<String>, String> = match value {
        Value::Boolean(is_on) if may_be_bare => return Ok(is_on.then(|| format!("--{name}"))),
        _ if !takes_value => return Err(format!("`{name}` must be true or false")),
        Value::Array(values)
            if matches!(name, "peers" | "certs") || flag.get_value_delimiter().is_some() =>
        {
            values.into_iter().map(scalar).collect()
        }
        Value::Table(peers) if name == "peers" => peers
            .into_iter()
            .map(|(id, address)| Ok(format!("{id}={}", scalar(address)?)))
            .collect(),
        value => scalar(value).map(|text| vec![text]),
    };
    let parts = parts?;
    Ok((!parts.is_empty()).then(|| format!("--{name}={}", parts.join(","))))
}

/// Parses a number of bytes, such as `1000`, `500MB` or `2GiB`.
pub(crate) fn parse_size(text: &str) -> Result<u64, &'static str> {
    let (digits, unit) =
        text.split_at(text.find(|c: char| !c.is_ascii_digit()).unwrap_or(text.len()));
    let unit: Option<u64> = match unit.trim().to_ascii_lowercase().as_str() {
        "" | "b" => Some(1),
        "kb" => Some(1_000),
        "mb" => Some(1_000_000),
        "gb" => Some(1_000_000_000),
        "kib" | "k" => Some(1 << 10),
        "mib" | "m" => Some(1 << 20),
        "gib" | "g" => Some(1 << 30),
        _ => None,
    };
    let bytes =
        digits.parse().ok().zip(unit).and_then(|(count, unit)| u64::checked_mul(count, unit));
    bytes
        .filter(|bytes| *bytes > 0)
        .ok_or("use a whole number above 0 with a unit, as in 500MB or 2GiB")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_usual_encoding_reads_the_same() {
        let plain = "data = \"Grüße\"\nid = 1\n";
        for text in [plain.to_owned(), format!("\u{feff}{}", plain.replace('\n', "\r\n"))] {
            let utf16 = |unit: fn(u16) -> [u8; 2]| text.encode_utf16().flat_map(unit).collect();
            for bytes in
                [text.clone().into_bytes(), utf16(u16::to_le_bytes), utf16(u16::to_be_bytes)]
            {
                assert_eq!(decode(&bytes).as_deref(), Some(plain));
            }
        }
        assert_eq!(decode(b"\xff\xfea"), None);
    }

    #[test]
    fn sizes_have_units_and_do_not_overflow() {
        assert_eq!(["7", "2 MB", "2GiB"].map(parse_size), [Ok(7), Ok(2_000_000), Ok(2 << 30)]);
        for wrong in ["", "0", "1.5GB", "-1", "GB", "99999999999GiB"] {
            assert!(parse_size(wrong).is_err(), "{wrong}");
        }
    }
}
