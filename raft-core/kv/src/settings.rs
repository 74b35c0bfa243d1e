//! The values of settings, and their file, whose fields have the names of flags.

use std::{env, ffi::OsString, fs::File, io::Read, path::Path};

use bytesize::{ByteSize, ParseOptions};
use clap::{Arg, ArgMatches, Command, parser::ValueSource};
use raft_runtime::parse_duration_or_seconds;
use toml::{Table, Value};

use crate::{commands::text, error::Trouble};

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
    let in_file =
        |reason: String| format!("{}: {reason}", text(path.as_os_str().as_encoded_bytes()));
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
            let field = text(field.as_bytes());
            let known = known.join(", ");
            return Err(
                in_file(format!("`{field}` is not a setting; the settings are {known}")).into()
            );
        };
        if seen.contains(&name) {
            return Err(in_file(format!("`{name}` is set twice; keep one")).into());
        }
        let argument = to_argument(flag, &name, value).map_err(in_file)?;
        seen.push(name);

        let scope =
            if flag.is_global_set() { Some(matches) } else { matches.subcommand_matches("serve") };
        let source = scope.map(|scope| scope.value_source(flag.get_id().as_str()));
        let is_unset = matches!(source, Some(None | Some(ValueSource::DefaultValue)));
        if is_unset && let Some(argument) = argument {
            // Arguments at the end would belong to the command of `kv lock`.
            let position = if flag.is_global_set() { 1 } else { arguments.len() };
            arguments.insert(position, argument.into());
        }
    }
    Ok(arguments)
}

/// Makes `command` treat an empty environment variable as one that is not set, as templates produce them.
#[must_use]
pub fn without_empty_variables(command: Command) -> Command {
    let is_empty =
        |flag: &Arg| flag.get_env().and_then(env::var_os).is_some_and(|value| value.is_empty());
    command
        .mut_args(|flag| if is_empty(&flag) { flag.env(None) } else { flag })
        .mut_subcommands(without_empty_variables)
}

fn read(path: &Path) -> Result<Table, String> {
    let mut bytes = Vec::new();
    File::open(path)
        .and_then(|file| file.take(FILE_BYTES_MAX + 1).read_to_end(&mut bytes))
        .map_err(|error| format!("cannot read the settings: {error}"))?;
    if bytes.len() as u64 > FILE_BYTES_MAX {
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
fn to_argument(flag: &Arg, name: &str, value: Value) -> Result<Option<String>, String> {
    let scalar = |value: Value| match value {
        Value::String(text) => Ok(text),
        Value::Integer(number) => Ok(number.to_string()),
        other => Err(format!(
            "`{name}` has the type {}; use a string or a whole number",
            other.type_str()
        )),
    };

    let takes_value = flag.get_action().takes_values();
    let may_be_bare =
        !takes_value || flag.get_num_args().is_some_and(|count| count.min_values() == 0);
    let switch = match value.as_str() {
        Some(text) if may_be_bare => text.to_lowercase().parse::<bool>().ok(),
        _ => None,
    };

    let parts: Result<Vec<String>, String> = match switch.map_or(value, Value::Boolean) {
        Value::String(text) if text.is_empty() => return Ok(None),
        Value::Boolean(is_on) if may_be_bare => return Ok(is_on.then(|| format!("--{name}"))),
        _ if !takes_value => return Err(format!("`{name}` must be true or false")),
        Value::Array(values)
            if matches!(name, "peers" | "certs" | "allow-users")
                || flag.get_value_delimiter().is_some() =>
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

/// Parses the usual spellings of true and false, in any letter case.
pub(crate) fn parse_boolean(text: &str) -> Option<bool> {
    match text.to_ascii_lowercase().as_str() {
        "true" | "yes" | "on" | "1" => Some(true),
        "false" | "no" | "off" | "0" => Some(false),
        _ => None,
    }
}

/// Parses a timeout, and rounds it up to seconds.
pub(crate) fn parse_seconds(text: &str) -> Result<u64, &'static str> {
    let seconds =
        parse_duration_or_seconds(text).ok().map(|time| time.as_nanos().div_ceil(1_000_000_000));
    match seconds {
        Some(seconds @ 1..=86_400) => Ok(seconds as u64),
        _ => Err("use a number of seconds or a time such as 10s, above zero and up to a day"),
    }
}

/// Parses a number of bytes, such as `1000`, `500MB`, `1.5GiB` or `8Gi`.
pub(crate) fn parse_size(text: &str) -> Result<u64, &'static str> {
    // `8G` is decimal in Kubernetes and binary in systemd.
    let size = ParseOptions::default().reject_short_units().parse(text);
    // A fraction without a unit is a slip, and an overflow saturates.
    let lacks_unit = text.contains('.') && !text.contains(char::is_alphabetic);
    match size {
        Ok(ByteSize(bytes @ 1..)) if bytes < u64::MAX && !lacks_unit => Ok(bytes),
        _ => Err("use a number above 0 with a decimal or binary unit, as in 500MB, 2GiB or 8Gi"),
    }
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
    fn a_timeout_is_rounded_up_to_seconds() {
        assert_eq!(
            ["10", "10s", "2m", "500ms"].map(parse_seconds),
            [Ok(10), Ok(10), Ok(120), Ok(1)]
        );
        assert!(["0", "0s", "2d", "soon"].map(parse_seconds).iter().all(Result::is_err));
    }

    #[test]
    fn sizes_have_units_and_do_not_overflow() {
        assert_eq!(["7", "2 MB", "2GiB"].map(parse_size), [Ok(7), Ok(2_000_000), Ok(2 << 30)]);
        assert_eq!(
            ["8Gi", "1.5GB", "1Ti"].map(parse_size),
            [Ok(8 << 30), Ok(1_500_000_000), Ok(1 << 40)]
        );
        for wrong in
            ["", "0", "1.5", "1,5GB", "1.2.3GB", "-1", "GB", "8G", "500m", "99999999999GiB"]
        {
            assert!(parse_size(wrong).is_err(), "{wrong}");
        }
    }
}
