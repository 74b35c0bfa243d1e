//! Merges several patched versions of one source file into a single file.
//!
//! Each function that a patch changes gets one branch per patch, plus a branch with the original
//! body. Functions are found by their indentation, so the file must be formatted by rustfmt.

use std::{collections::BTreeSet, ops::Range};

/// A source file, divided into its outermost functions and the text between them.
pub(super) struct Outline<'a> {
    lines: Vec<&'a str>,
    functions: Vec<Function>,
}

/// The position of a function, in lines counted from 0.
struct Function {
    /// The first line of the signature.
    start: usize,
    /// The lines between the braces.
    body: Range<usize>,
}

/// A file that contains the changes of several patches.
pub(super) struct Woven {
    pub(super) text: String,
    /// The origin of each line of `text`.
    origins: Vec<Origin>,
}

/// The place that a line of a woven file was taken from.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Origin {
    /// The position of the enclosing function among the functions of the file.
    pub(super) function: Option<usize>,
    /// The number of the patch whose branch contains the line.
    pub(super) patch: Option<usize>,
}

impl<'a> Outline<'a> {
    pub(super) fn new(text: &'a str) -> Self {
        let lines: Vec<&str> = text.lines().collect();
        let mut functions: Vec<Function> = Vec::new();
        for start in 0..lines.len() {
            let is_outermost = functions.last().is_none_or(|last| last.body.end <= start);
            if is_outermost && let Some(function) = function_at(&lines, start) {
                functions.push(function);
            }
        }
        Self { lines, functions }
    }

    /// Returns whether `other` differs from this file only inside the bodies of functions.
    pub(super) fn differs_only_in_bodies(&self, other: &Outline<'_>) -> bool {
        self.between_bodies() == other.between_bodies()
    }

    fn between_bodies(&self) -> Vec<&[&'a str]> {
        let starts = [0].into_iter().chain(self.functions.iter().map(|function| function.body.end));
        let ends =
            self.functions.iter().map(|function| function.body.start).chain([self.lines.len()]);
        starts.zip(ends).map(|(start, end)| &self.lines[start..end]).collect()
    }

    fn body(&self, function: usize) -> &[&'a str] {
        &self.lines[self.functions[function].body.clone()]
    }

    /// Merges the numbered `versions`, which differ from this file only in function bodies.
    ///
    /// A function that reads the switch cannot be `const`, and neither can its callers. Those
    /// callers are listed in `non_const`.
    pub(super) fn weave(
        &self,
        versions: &[(usize, Outline<'_>)],
        non_const: &BTreeSet<usize>,
    ) -> Woven {
        let mut woven = Woven { text: String::new(), origins: Vec::new() };
        let mut next = 0;
        for (position, function) in self.functions.iter().enumerate() {
            woven.push(&self.lines[next..function.start], Origin::default());
            next = function.start;

            let origin = Origin { function: Some(position), patch: None };
            let body = self.body(position);
            let changed: Vec<_> =
                versions.iter().filter(|(_, version)| version.body(position) != body).collect();
            if !changed.is_empty() || non_const.contains(&position) {
                woven.push(&[&self.lines[next].replacen("const fn ", "fn ", 1)], origin);
                next += 1;
            }
            woven.push(&self.lines[next..function.body.start], origin);

            for (number, version) in changed {
                let origin = Origin { patch: Some(*number), ..origin };
                woven.push(&[&format!("if crate::patch_is_active({number}) {{ return {{")], origin);
                woven.push(version.body(position), origin);
                woven.push(&["}; }"], origin);
            }

            woven.push(body, origin);
            next = function.body.end;
        }

        woven.push(&self.lines[next..], Origin::default());
        woven
    }
}

impl Woven {
    fn push(&mut self, lines: &[&str], origin: Origin) {
        for line in lines {
            self.text.extend([line, "\n"]);
            self.origins.push(origin);
        }
    }

    /// Returns whether `patch` has a branch in the function at position `function`.
    pub(super) fn has_branch(&self, function: usize, patch: usize) -> bool {
        self.origins.contains(&Origin { function: Some(function), patch: Some(patch) })
    }

    /// Returns the origin of `line`, which is counted from 1, as the compiler does.
    pub(super) fn origin(&self, line: usize) -> Origin {
        line.checked_sub(1).and_then(|at| self.origins.get(at)).copied().unwrap_or_default()
    }
}

/// Returns the function whose signature starts in line `start`, if there is one with a body.
///
/// The closing brace of a body stands alone on its line, indented like the signature.
fn function_at(lines: &[&str], start: usize) -> Option<Function> {
    let code = lines[start].trim_start();
    let restricted = code.strip_prefix("pub(").and_then(|rest| rest.split_once(") "));
    let mut unqualified = restricted.map_or(code, |(_, rest)| rest);
    for qualifier in ["pub ", "const ", "async "] {
        unqualified = unqualified.strip_prefix(qualifier).unwrap_or(unqualified);
    }
    if !unqualified.starts_with("fn ") {
        return None;
    }

    let open = (start..lines.len())
        .find(|at| lines[*at].ends_with([';', '{', '}']) && !lines[*at].contains("//"))
        .filter(|at| lines[*at].ends_with('{'))?;
    let closing = format!("{}}}", " ".repeat(lines[start].len() - code.len()));
    let close = (open + 1..lines.len()).find(|at| lines[*at] == closing)?;
    Some(Function { start, body: open + 1..close })
}

#[cfg(test)]
mod tests {
    use super::*;

    const FILE: &str = "\
use a;
impl A {
    pub(crate) const fn one(
        &self,
    ) -> bool {
        self.a < 1
    }
    const fn two(&self) {
        self.one();
    }
}
";

    #[test]
    fn a_function_gets_a_branch_for_each_patch_that_changes_it() {
        let first = FILE.replace("< 1", "<= 1");
        let second = FILE.replace("self.a", "self.b");
        let versions = [(7, Outline::new(&first)), (8, Outline::new(&second))];
        let woven = Outline::new(FILE).weave(&versions, &BTreeSet::new());
        let expected = "\
use a;
impl A {
    pub(crate) fn one(
        &self,
    ) -> bool {
if crate::patch_is_active(7) { return {
        self.a <= 1
}; }
if crate::patch_is_active(8) { return {
        self.b < 1
}; }
        self.a < 1
    }
    const fn two(&self) {
        self.one();
    }
}
";
        assert_eq!(woven.text, expected);

        let origin = |function, patch| Origin { function, patch };
        assert_eq!(woven.origin(1), origin(None, None));
        assert_eq!(woven.origin(7), origin(Some(0), Some(7)));
        assert_eq!(woven.origin(10), origin(Some(0), Some(8)));
        assert_eq!(woven.origin(12), origin(Some(0), None));
        assert_eq!(woven.origin(15), origin(Some(1), None));
    }

    #[test]
    fn without_patches_only_the_listed_functions_lose_const() {
        let weave = |non_const| Outline::new(FILE).weave(&[], &non_const).text;
        assert_eq!(weave(BTreeSet::new()), FILE);
        assert_eq!(weave(BTreeSet::from([1])), FILE.replace("const fn two", "fn two"));
    }

    #[test]
    fn a_change_outside_a_body_is_detected() {
        let is_inside = |from, to| {
            Outline::new(FILE).differs_only_in_bodies(&Outline::new(&FILE.replace(from, to)))
        };
        assert!(is_inside("        self.one();\n", ""));
        assert!(!is_inside("use a;", "use b;"));
        assert!(!is_inside("two(&self)", "two()"));
    }
}
