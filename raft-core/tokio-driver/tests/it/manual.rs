//! The manual quotes this package, and does not compile those quotes itself.

const PAGE: &str = include_str!("../../../../docs/embed/driver.md");
const SOURCES: [&str; 2] =
    [include_str!("../../src/driver.rs"), include_str!("../../src/store.rs")];

fn without_indentation(code: &str) -> String {
    code.lines().map(str::trim).collect::<Vec<_>>().join("\n")
}

#[test]
fn the_manual_quotes_the_current_code() {
    let sources = SOURCES.map(without_indentation);
    let quotes = PAGE.split("```rust,ignore\n").skip(1).filter_map(|rest| rest.split_once("```"));

    let mut count = 0;
    for (quote, _) in quotes {
        let lines = without_indentation(quote);
        assert!(sources.iter().any(|source| source.contains(&lines)), "outdated:\n{quote}");
        count += 1;
    }
    assert!(count > 0, "the page has no quotes");
}
