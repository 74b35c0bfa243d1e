//! Quotes the arguments of suggested commands for a POSIX shell.

/// Quotes `text` as a single shell word, if necessary.
pub(crate) fn quoted(text: &str) -> String {
    let plain = |c: char| c.is_ascii_alphanumeric() || "/._-+:=@%".contains(c);
    if !text.is_empty() && text.chars().all(plain) {
        text.to_owned()
    } else {
        format!("'{}'", text.replace('\'', r"'\''"))
    }
}

#[cfg(test)]
mod tests {
    use super::quoted;

    #[test]
    fn commands_can_be_pasted() {
        assert_eq!(quoted("target/release/raft-sim"), "target/release/raft-sim");
        assert_eq!(quoted("my folder/x"), "'my folder/x'");
        assert_eq!(quoted("it's"), r"'it'\''s'");
    }
}
