//! Renders a violation as a self-contained HTML page.
//!
//! The page shows a timeline with one row per client. The operations that suffice to show the
//! violation are highlighted among their neighbours and labelled with their positions in the
//! longest valid order. The page uses no scripts or external files, so it is easy to share and
//! archive.

use core::fmt::Write;
use std::collections::BTreeMap;

use super::{
    explain::{Drawn, Explanation},
    formats::{ToldOperation, Violation},
};

/// The horizontal distance between consecutive events, in pixels. The next constant is the height
/// of a row.
const MOMENT: usize = 26;
const LINE: usize = 34;
const LEFT: usize = 110;
/// The maximum number of characters shown of any one text. Longer text is truncated with an
/// ellipsis.
const WORDS_MAX: usize = 300;

const STYLE: &str = "body{font:14px/1.45 system-ui,sans-serif;margin:2em;color:#1b1b1b;\
background:#fff}h1{font-size:1.4em}h2{font-size:1.1em;margin-top:1.6em}code,td,text{\
font-family:ui-monospace,monospace;font-size:12px}.why{font-size:1.15em}table{border-collapse:collapse}td,th{\
text-align:left;padding:.15em .8em .15em 0;vertical-align:top}.draw{overflow-x:auto;\
border:1px solid #ddd;padding:.5em}.op{fill:#e4e7eb;stroke:#9aa5b1}.core{fill:#ffd9a8;\
stroke:#c05600}.stuck{fill:#ffb3ab;stroke:#a8071a}.open{stroke-dasharray:5 3}\
@media(prefers-color-scheme:dark){body{background:#16181b;color:#e6e6e6}text{fill:#e6e6e6}\
.op{fill:#2d333b}.core{fill:#6b3d00}.stuck{fill:#7a1a1a}.draw{border-color:#444}}";

/// Renders the HTML page for a violation on `key` in the history called `name`. `stuck` is the id
/// of the operation that cannot be placed in the order.
#[must_use]
pub fn page(name: &str, key: &str, stuck: u64, explanation: &Explanation) -> String {
    let intro = format!(
        "<p>On key <code>{}</code>, {} operations are enough to show the violation; {}. The \
         longest valid order cannot be extended with operation {stuck}. The table below gives \
         the reasons.</p>\n",
        escape(key),
        explanation.core.len(),
        minimal(explanation)
    );
    let client = |drawn: &Drawn| format!("client {}", drawn.client);
    let names = Names { label: &|op| op.to_string(), client: &client };
    render_page(name, &intro, stuck, explanation, &names)
}

/// Renders the HTML page for a violation in the history file called `name`, using the file's own
/// names and line numbers. `hints` are shown below the summary.
#[must_use]
pub fn page_in_words(
    name: &str,
    violation: &Violation,
    hints: &[String],
    explanation: &Explanation,
) -> String {
    let key = violation.key.as_ref();
    let mut intro = format!(
        "<p class=\"why\">{}{}</p>\n",
        key.map_or_else(String::new, |key| format!("key <code>{}</code>: ", escape(key))),
        escape(&violation.sentence)
    );
    for hint in hints {
        let _ = writeln!(intro, "<p>Hint: {}</p>", escape(hint));
    }
    let core = explanation.core.len();
    let are = if core == 1 { "operation is" } else { "operations are" };
    let _ = writeln!(
        intro,
        "<p>{core} {are} enough to show the violation; {}.</p>",
        minimal(explanation)
    );
    let told = |op: u64| violation.drawn.iter().find(|told| told.op == op);
    let label = |op: u64| {
        told(op).map_or_else(|| format!("operation {op}"), |told| format!("line {}", told.asked))
    };
    let client = |drawn: &Drawn| {
        let name = |told: &ToldOperation| told.client.clone();
        told(drawn.op).map_or_else(|| format!("client {}", drawn.client), name)
    };
    let stuck = violation.stuck.unwrap_or(u64::MAX);
    render_page(name, &intro, stuck, explanation, &Names { label: &label, client: &client })
}

/// Functions that produce the labels of operations and clients on the page.
struct Names<'a> {
    label: &'a dyn Fn(u64) -> String,
    client: &'a dyn Fn(&Drawn) -> String,
}

const fn minimal(explanation: &Explanation) -> &'static str {
    if explanation.minimal {
        "none of them can be left out"
    } else {
        "minimisation reached its budget, so fewer operations may be enough"
    }
}

fn render_page(
    name: &str,
    intro: &str,
    stuck: u64,
    explanation: &Explanation,
    names: &Names<'_>,
) -> String {
    let mut page = String::new();
    let name = escape(name);
    let _ = write!(
        page,
        "<!doctype html><html lang=\"en\"><head><meta charset=\"utf-8\">\
         <title>{name}: not linearizable</title><style>{STYLE}</style></head><body>\n\
         <h1>{name} is not linearizable</h1>\n{intro}\
         <p>The numbers in the drawing show the longest valid order. Grey operations are \
         neighbours, for context. The time axis shows the order of events, not to scale.</p>\n"
    );
    drawing(&mut page, explanation, stuck, names);
    page.push_str("<h2>Why nothing can come next</h2>\n<table>\n<tr><th>operation<th>reason\n");
    for (op, reason) in &explanation.candidates {
        let _ = writeln!(page, "<tr><td>{}<td>{}", (names.label)(*op), escape(reason));
    }
    page.push_str("</table>\n<h2>The operations</h2>\n<table>\n");
    page.push_str("<tr><th>op<th>client<th>invoked<th>returned<th>index<th>place<th>what\n");
    for drawn in explanation.drawn.iter().filter(|drawn| drawn.core) {
        let Drawn { op, invoked, .. } = drawn;
        let number = |number: Option<u64>| number.map_or_else(String::new, |n| n.to_string());
        let returned = drawn.returned.map_or_else(|| "never".to_owned(), |at| at.to_string());
        let place = drawn.place.map_or_else(|| "-".to_owned(), |place| place.to_string());
        let _ = writeln!(
            page,
            "<tr><td>{}<td>{}<td>{invoked}<td>{returned}<td>{}<td>{place}<td>{}",
            (names.label)(*op),
            escape(&(names.client)(drawn)),
            number(drawn.index),
            escape(&drawn.text)
        );
    }
    page.push_str("</table>\n</body></html>\n");
    page
}

fn drawing(page: &mut String, explanation: &Explanation, stuck: u64, names: &Names<'_>) {
    let drawn = &explanation.drawn;
    let mut ends: Vec<u64> =
        drawn.iter().flat_map(|op| [Some(op.invoked), op.returned]).flatten().collect();
    ends.sort();
    let x = |at: u64| LEFT + ends.partition_point(|&end| end < at) * MOMENT;
    let mut lines: BTreeMap<u64, (usize, String)> = BTreeMap::new();
    for operation in drawn {
        let next = lines.len();
        lines.entry(operation.client).or_insert_with(|| (next, (names.client)(operation)));
    }
    let width = LEFT + (ends.len() + 2) * MOMENT;
    let height = (lines.len() + 1) * LINE;
    let _ = writeln!(
        page,
        "<div class=\"draw\"><svg width=\"{width}\" height=\"{height}\" role=\"img\" \
         aria-label=\"operations in time\">"
    );
    for (line, client) in lines.values() {
        let y = line * LINE + 24;
        let _ = writeln!(page, "<text x=\"4\" y=\"{y}\">{}</text>", escape(client));
    }
    for operation in drawn {
        let line = lines.get(&operation.client).map_or(0, |(line, _)| *line);
        let (left, y) = (x(operation.invoked), line * LINE + 6);
        let right = operation.returned.map_or(width - MOMENT / 2, x);
        let class = match (operation.core, operation.op == stuck) {
            (true, true) => "op core stuck",
            (true, false) => "op core",
            (false, _) => "op",
        };
        let open = if operation.returned.is_none() { " open" } else { "" };
        let place = operation.place.map_or_else(String::new, |place| format!("{place}: "));
        let words = escape(&operation.text);
        let _ = writeln!(
            page,
            "<g><title>{}: {words}</title><rect class=\"{class}{open}\" x=\"{left}\" y=\"{y}\" \
             width=\"{}\" height=\"24\" rx=\"4\"/><text x=\"{}\" y=\"{}\">{place}{}</text></g>",
            (names.label)(operation.op),
            right.saturating_sub(left).max(MOMENT / 2),
            left + 4,
            y + 16,
            (names.label)(operation.op).trim_start_matches("line ")
        );
    }
    page.push_str("</svg></div>\n");
}

/// Escapes `text` for use in HTML content or attributes, and truncates it if it is very long.
fn escape(text: &str) -> String {
    let mut escaped = String::with_capacity(text.len());
    for (at, c) in text.chars().enumerate() {
        if at == WORDS_MAX {
            escaped.push('…');
            break;
        }
        match c {
            '&' => escaped.push_str("&amp;"),
            '<' => escaped.push_str("&lt;"),
            '>' => escaped.push_str("&gt;"),
            '"' => escaped.push_str("&quot;"),
            _ => escaped.push(c),
        }
    }
    escaped
}

#[cfg(test)]
mod tests {
    use crate::{
        FileOptions, Verdict,
        formats::{ModelName, ReadOptions, check_file_as},
    };

    #[test]
    fn the_page_is_whole_small_and_harmless() {
        let history = "{:process 0, :type :invoke, :f :put, :key \"<b>\", :value \"<script>\"}\n\
                       {:process 0, :type :ok, :f :put, :key \"<b>\", :value \"<script>\"}\n\
                       {:process 1, :type :invoke, :f :get, :key \"<b>\", :value nil}\n\
                       {:process 1, :type :ok, :f :get, :key \"<b>\", :value \"\"}\n";
        let model = Some(ModelName::KvString);
        let options = FileOptions { explain: true, model, ..FileOptions::default() };
        let read = ReadOptions::default();
        let answer =
            check_file_as(history.as_bytes(), &options, &read, &mut || false, &mut || false);
        let answer = answer.unwrap();
        let Verdict::Illegal(illegal) = &answer.file.report.verdict else { panic!("{answer:?}") };
        let explanation = answer.file.explanation.as_ref().unwrap();
        let violation = answer.violation.as_ref().unwrap();
        let hints = ["<script>".to_owned()];
        for page in [
            super::page("a<b.edn", &illegal.key, illegal.stuck, explanation),
            super::page_in_words("a<b.edn", violation, &hints, explanation),
        ] {
            assert!(page.starts_with("<!doctype html>") && page.ends_with("</html>\n"));
            assert_eq!(page.matches("<rect").count(), 2, "{page}");
            assert!(page.contains("&lt;script&gt;") && !page.contains("<script"), "{page}");
            assert!(!page.contains("http") && !page.contains("src="), "needs nothing else");
            assert!(page.contains("class=\"op core stuck\""), "{page}");
            assert!(page.len() < 20_000);
        }
    }
}
