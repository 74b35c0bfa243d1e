//! The values of settings, and their file, whose fields have the names of flags.

use std::{collections::BTreeMap, fs::File, io::Read, path::Path};

use bytesize::{ByteSize, ParseOptions};
use clap::{Arg, Command};
use toml::{Table, Value};

use crate::{commands::text, error::Trouble};

const FILE_BYTES_MAX: u64 = 1 << 20;

/// Makes each setting in the file the default of its flag, so that clap validates the value, and prefers the
/// command line and the environment to it.
///
/// The file may have the global flags and those of `kv serve`, which other subcommands ignore.
pub fn with_defaults_from(path: &Path, program: Command) -> Result<Command, Trouble> {
    let defaults = read(path).and_then(|fields| defaults(fields, &program));
    let defaults = defaults
        .map_err(|reason| format!("{}: {reason}", text(path.as_os_str().as_encoded_bytes())))?;

    let set_default = |flag: Arg| match flag.get_long().and_then(|name| defaults.get(name)) {
        // clap takes only static text, and a process reads its file once.
        Some(value) if !value.is_empty() => flag.default_value(&*value.clone().leak()),
        _ => flag,
    };
    Ok(program.mut_args(set_default).mut_subcommand("serve", |serve| serve.mut_args(set_default)))
}

/// Returns the text of each field by the name of its flag.
fn defaults(fields: Table, program: &Command) -> Result<BTreeMap<String, String>, String> {
    let of_serve = program.find_subcommand("serve").into_iter().flat_map(Command::get_arguments);
    let is_setting = |flag: &&Arg| {
        !flag.is_hide_set() && !matches!(flag.get_long(), None | Some("config" | "json"))
    };
    let flags: Vec<&Arg> = program.get_arguments().chain(of_serve).filter(is_setting).collect();

    let mut defaults = BTreeMap::new();
    for (field, value) in fields {
        let name = field.replace('_', "-");
        let Some(flag) = flags.iter().find(|flag| flag.get_long() == Some(&name)) else {
            let known: Vec<&str> = flags.iter().filter_map(|flag| flag.get_long()).collect();
            let field = text(field.as_bytes());
            let known = known.join(", ");
            return Err(format!("`{field}` is not a setting; the settings are {known}"));
        };
        if defaults.insert(name.clone(), to_text(flag, &name, value)?).is_some() {
            return Err(format!("`{name}` is set twice; keep one"));
        }
    }
    Ok(defaults)
}

fn read(path: &Path) -> Result<Table, String> {
    let mut bytes = Vec::new();
    File::open(path)
        .and_then(|file| file.take(FILE_BYTES_MAX + 1).read_to_end(&mut bytes))
        .map_err(|error| format!("cannot read the settings: {error}"))?;
    if bytes.len() as u64 > FILE_BYTES_MAX {
        return Err("the file is larger than 1 MiB; check the path".into());
    }

    parse_file(&bytes)
}

/// Parses TOML in UTF-8 or, after a byte-order mark, in UTF-16.
fn parse_file(bytes: &[u8]) -> Result<Table, String> {
    let (contents, _encoding, has_errors) = encoding_rs::UTF_8.decode(bytes);
    // The parser's message about a zero would not name the encoding as the cause.
    if has_errors || contents.contains('\0') {
        return Err("the file is not text; save it as UTF-8".into());
    }
    toml::from_str(&contents).map_err(|error| error.to_string().trim_end().to_owned())
}

/// Converts a setting to the text that its environment variable would have.
fn to_text(flag: &Arg, name: &str, value: Value) -> Result<String, String> {
    let scalar = |value: Value| match value {
        Value::String(text) => Ok(text),
        Value::Integer(number) => Ok(number.to_string()),
        other => Err(format!(
            "`{name}` has the type {}; use a string or a whole number",
            other.type_str()
        )),
    };
    let is_switch = name == "join" || !flag.get_action().takes_values();
    let is_list = matches!(name, "certs" | "allow-users") || flag.get_value_delimiter().is_some();

    let parts: Result<Vec<String>, String> = match value {
        Value::Boolean(is_on) if is_switch => return Ok(is_on.to_string()),
        Value::Array(values) if is_list => values.into_iter().map(scalar).collect(),
        Value::Table(peers) if name == "peers" => peers
            .into_iter()
            .map(|(id, address)| Ok(format!("{id}={}", scalar(address)?)))
            .collect(),
        value => return scalar(value),
    };
    Ok(parts?.join(","))
}

/// Parses the usual spellings of true and false, in any letter case.
pub(crate) fn parse_boolean(text: &str) -> Option<bool> {
    match text.to_ascii_lowercase().as_str() {
        "true" | "yes" | "on" | "1" => Some(true),
        "false" | "no" | "off" | "0" => Some(false),
        _ => None,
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
        let marked = format!("\u{feff}{}", plain.replace('\n', "\r\n"));
        let utf16 = |unit: fn(u16) -> [u8; 2]| -> Vec<u8> {
            marked.encode_utf16().flat_map(unit).collect()
        };
        let [little, big] = [utf16(u16::to_le_bytes), utf16(u16::to_be_bytes)];

        let expected: Table = toml::from_str(plain).unwrap();
        for bytes in [plain.as_bytes(), marked.as_bytes(), &little, &big] {
            assert_eq!(parse_file(bytes).unwrap(), expected);
        }
        for bytes in [&b"\xff\xfea"[..], b"data = '\xfc'", b"i\0d\0=\x001\0"] {
            assert!(parse_file(bytes).unwrap_err().contains("save it as UTF-8"), "{bytes:?}");
        }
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
