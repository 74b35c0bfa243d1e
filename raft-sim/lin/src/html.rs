//! Renders a violation as a self-contained HTML page.
//!
//! The page opens on the *core*, the operations that suffice to show the violation. Each has its
//! own row, with a description and a bar from its invocation to its return. Their neighbours are
//! one click away. The page uses no scripts or external files, so it is easy to share and archive.

use core::fmt::Write;

use super::{
    explain::{Drawn, Explanation},
    formats::{ToldOperation, Violation},
};

/// The maximum number of operations in the first diagram. The last ones are kept, because they show
/// the violation.
const ROWS_MAX: usize = 40;
/// The width of a diagram, in hundredths of a percent.
const WIDTH: usize = 10_000;
/// The maximum number of characters shown of any one text. Longer text is truncated with an
/// ellipsis.
const TEXT_CHARS_MAX: usize = 600;

const STYLE: &str = include_str!("html.css");

/// Renders the HTML page for a violation on `key` in the history called `name`. `stuck` is the id
/// of the operation that cannot be placed in the order.
///
/// Operations and clients are identified by their ids. For a history that was read from a file,
/// prefer [`page_in_words`].
#[must_use]
pub fn page(name: &str, key: &str, stuck: u64, explanation: &Explanation) -> String {
    let intro = format!(
        "<p class=\"why\">key <code>{}</code>: no valid order includes operation {stuck}</p>\n",
        escape(key)
    );
    render_page(name, &intro, &Rows { explanation, stuck: Some(stuck), described: &[] })
}

/// Renders the HTML page for a violation in the history file called `name`.
///
/// Unlike [`page`], which has only ids, this function shows the line numbers, client names and
/// values of the file, and summarizes `violation` in a sentence. `hints` follow that sentence.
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
        let _ = writeln!(intro, "<p class=\"hint\">Hint: {}</p>", escape(hint));
    }

    // For example, a failed write is not part of the history, so it has no row.
    let has_row = |op: u64| explanation.core.contains(&op);
    for operation in violation.operations.iter().filter(|operation| !has_row(operation.op)) {
        let text =
            escape(&format!("{}: {} ({})", operation.client, operation.text, operation.place()));
        let _ = writeln!(intro, "<p>Also involved: {text}</p>");
    }

    render_page(
        name,
        &intro,
        &Rows { explanation, stuck: violation.stuck, described: &violation.drawn },
    )
}

fn render_page(name: &str, intro: &str, rows: &Rows<'_>) -> String {
    let explanation = rows.explanation;
    let core_len = explanation.core.len();
    let name = escape(name);
    let show = if core_len == 1 { "operation shows" } else { "operations show" };
    let mut page = format!(
        "<!doctype html><html lang=\"en\"><head><meta charset=\"utf-8\">\
         <meta name=\"viewport\" content=\"width=device-width\">\
         <title>{name}: not linearizable</title><style>\n{STYLE}</style></head><body>\n\
         <h1>{name} is <b>not linearizable</b></h1>\n{intro}\
         <h2>{core_len} {show} the violation</h2>\n"
    );
    if !explanation.minimal {
        page.push_str("<p>A search limit was reached, so fewer operations may be enough.</p>\n");
    }

    let all_rows: Vec<&Drawn> = explanation.drawn.iter().collect();
    let core_rows: Vec<&Drawn> = all_rows.iter().copied().filter(|row| row.core).collect();
    let core_rows = &core_rows[core_rows.len().saturating_sub(ROWS_MAX)..];
    if core_rows.len() < core_len {
        let _ = writeln!(page, "<p>The last {} are shown.</p>", core_rows.len());
    }
    rows.write_diagram(&mut page, core_rows);
    page.push_str(
        "<p class=\"legend\">A bar runs from an operation's invocation to its return, and the \
         operation takes effect somewhere in between. A dashed bar has an unknown outcome. The \
         numbers give the longest valid order, and ✕ marks the operation that cannot follow it. \
         The vertical line is the invocation of that operation.</p>\n",
    );

    if all_rows.len() > core_rows.len() {
        let more = all_rows.len() - core_rows.len();
        let _ = writeln!(page, "<details><summary>Show with nearby operations ({more})</summary>");
        rows.write_diagram(&mut page, &all_rows);
        page.push_str("</details>\n");
    }
    page + "</body></html>\n"
}

/// The data for the rows of a diagram.
struct Rows<'a> {
    explanation: &'a Explanation,
    stuck: Option<u64>,
    /// The operations in the words of their file. Empty if the history has no file.
    described: &'a [ToldOperation],
}

/// The texts that identify an operation in its row, before escaping.
struct RowText<'a> {
    /// The operation's lines in its file, or else its id.
    location: String,
    client: String,
    description: &'a str,
}

impl Rows<'_> {
    /// Writes a table with a row for each of `operations`, on a scale that fits the page.
    fn write_diagram(&self, page: &mut String, operations: &[&Drawn]) {
        let mut endpoints: Vec<u64> =
            operations.iter().flat_map(|op| [Some(op.invoked), op.returned]).flatten().collect();
        endpoints.sort();

        // The axis has one slot of equal width per endpoint, and a time is drawn in the middle of
        // its slot: `offset = (slot + 1/2) * WIDTH / slots`. The numerator and the denominator are
        // doubled so that all terms are integers.
        let offset_of = |time: u64| {
            let slot = endpoints.partition_point(|&endpoint| endpoint < time);
            (2 * slot + 1) * WIDTH / (2 * endpoints.len())
        };

        let stuck = operations.iter().find(|operation| self.is_stuck(operation));
        let _ = writeln!(
            page,
            "<table style=\"--stuck:{}\"><tr><th>order<th>where<th>client\
             <th class=\"axis\">time → <small>(the order of events, not to scale)</small>",
            stuck.map_or_else(|| "-1px".to_owned(), |stuck| percent(offset_of(stuck.invoked)))
        );

        for operation in operations {
            let left = offset_of(operation.invoked);
            let right = operation.returned.map_or(WIDTH, offset_of);
            self.write_row(page, operation, left, right);
        }
        page.push_str("</table>\n");
    }

    /// Writes the row of `operation`, whose bar runs from `left` to `right` out of [`WIDTH`].
    fn write_row(&self, page: &mut String, operation: &Drawn, left: usize, right: usize) {
        let RowText { location, client, description } = self.row_text(operation);
        let class = self.row_class(operation);
        let order = self.order_mark(operation);
        let open = if operation.returned.is_none() { " open" } else { "" };

        // Put the label on the side of the bar that has more room.
        let label = if left <= WIDTH - right {
            format!("margin-left:{}", percent(left))
        } else {
            format!("margin-right:{};text-align:right", percent(WIDTH - right))
        };

        let mut notes = String::new();
        if let Some(index) = operation.index {
            let _ = write!(notes, " <small>at log index {index}</small>");
        }
        let mut candidates = self.explanation.candidates.iter();
        if let Some((_, reason)) = candidates.find(|(op, _)| *op == operation.op) {
            let _ =
                write!(notes, "<br><small>As the next operation, it {}</small>", escape(reason));
        }

        let _ = writeln!(
            page,
            "<tr class=\"{class}\"><td><b>{order}</b><td>{location}<td>{}<td class=\"track\">\
             <div style=\"{label}\"><code>{}</code>{notes}</div>\
             <div class=\"bar{open}\" style=\"margin-left:{};width:{}\"></div>",
            escape(&client),
            escape(description),
            percent(left),
            percent(right.saturating_sub(left))
        );
    }

    /// Describes `operation` in the words of its file if it has one, and otherwise by its ids.
    fn row_text<'a>(&'a self, operation: &'a Drawn) -> RowText<'a> {
        match self.described.iter().find(|described| described.op == operation.op) {
            Some(described) => RowText {
                location: described.place(),
                client: described.client.clone(),
                description: &described.text,
            },
            None => RowText {
                location: format!("operation {}", operation.op),
                client: format!("client {}", operation.client),
                description: &operation.text,
            },
        }
    }

    /// Returns the CSS class of the row of `operation`.
    fn row_class(&self, operation: &Drawn) -> &'static str {
        if self.is_stuck(operation) {
            "stuck"
        } else if operation.core || operation.place.is_some() {
            "core"
        } else {
            "near"
        }
    }

    /// Returns the content of the "order" column: the position of `operation` in the explanation's
    /// `prefix`, or a cross if it is the operation that cannot follow that order.
    fn order_mark(&self, operation: &Drawn) -> String {
        if self.is_stuck(operation) {
            return "✕".to_owned();
        }
        operation.place.map_or_else(String::new, |position| position.to_string())
    }

    fn is_stuck(&self, operation: &Drawn) -> bool {
        self.stuck == Some(operation.op)
    }
}

/// Formats `length` out of [`WIDTH`] as a CSS percentage.
fn percent(length: usize) -> String {
    format!("{}.{:02}%", length / 100, length % 100)
}

/// Escapes `text` for use in HTML content or attributes, and truncates it if it is very long.
fn escape(text: &str) -> String {
    let mut shown: String = text.chars().take(TEXT_CHARS_MAX).collect();
    if shown.len() < text.len() {
        shown.push('…');
    }
    quick_xml::escape::escape(shown).into_owned()
}

#[cfg(test)]
mod tests {
    use crate::{
        FileOptions, Verdict,
        formats::{ModelName, ReadOptions, check_file_as},
    };

    #[test]
    fn the_page_is_self_contained_small_and_escaped() {
        let history = "{:process 0, :type :invoke, :f :put, :key \"<b>\", :value \"<script>\"}\n\
                       {:process 0, :type :ok, :f :put, :key \"<b>\", :value \"<script>\"}\n\
                       {:process 1, :type :invoke, :f :get, :key \"<b>\", :value nil}\n\
                       {:process 1, :type :ok, :f :get, :key \"<b>\", :value \"\"}\n";
        let model = Some(ModelName::KvString);
        let options = FileOptions { explain: true, model, ..FileOptions::default() };
        let read = ReadOptions::default();

        let result =
            check_file_as(history.as_bytes(), &options, &read, &mut || false, &mut || false);
        let result = result.unwrap();
        let Verdict::Illegal(illegal) = &result.file.report.verdict else { panic!("{result:?}") };
        let explanation = result.file.explanation.as_ref().unwrap();
        let violation = result.violation.as_ref().unwrap();

        let hints = ["<script>".to_owned()];
        for page in [
            super::page("a<b.edn", &illegal.key, illegal.stuck, explanation),
            super::page_in_words("a<b.edn", violation, &hints, explanation),
        ] {
            assert!(page.starts_with("<!doctype html>") && page.ends_with("</html>\n"));
            assert_eq!(page.matches("class=\"bar").count(), 2, "{page}");
            assert!(page.contains("&lt;script&gt;") && !page.contains("<script"), "{page}");
            assert!(!page.contains("http") && !page.contains("src="), "needs nothing else");
            let stuck = page.split_once("<tr class=\"stuck\">").unwrap().1.to_lowercase();
            assert!(
                stuck.contains("<code>get") && stuck.contains("as the next operation"),
                "{page}"
            );
            assert!(page.len() < 20_000);
        }
    }
}
