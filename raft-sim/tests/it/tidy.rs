//! Repository hygiene checks: documentation links resolve, module dependencies point in one
//! direction, and released programs are fully optimised.
//!
//! Each check is a pure function from a [`tree::Tree`] to a list of problems, so it can be tested
//! on a small faulty tree as well as run on the real one.

mod core_order;
mod docs;
mod layers;
mod order;
mod profiles;
mod tree;

use tree::Tree;

/// Panics with all problems and a line of advice, unless there are none.
#[track_caller]
fn assert_none(problems: &[String], advice: &str) {
    assert!(
        problems.is_empty(),
        "{} problems:\n  {}\nto do: {advice}",
        problems.len(),
        problems.join("\n  ")
    );
}

#[test]
fn every_link_resolves() {
    assert_none(&docs::check_links(&Tree::read()), "correct the link");
}

#[test]
fn no_document_is_an_orphan() {
    assert_none(
        &docs::check_orphans(&Tree::read()),
        "list it in docs/SUMMARY.md, or correct the name in the source",
    );
}

#[test]
fn paths_named_in_documents_exist() {
    assert_none(&docs::check_paths(&Tree::read()), "correct the path");
}

#[test]
fn modules_of_the_simulator_and_the_runtime_use_only_those_below_them() {
    assert_none(
        &order::check(&Tree::read()),
        "move what is shared to the lower module, or the module to its place in order.rs",
    );
}

#[test]
fn the_parts_of_the_node_do_not_depend_on_it() {
    assert_none(
        &layers::check(&Tree::read()),
        "move the method to raft-core/src/node/, or pass what it needs instead of the node",
    );
}

#[test]
fn public_modules_of_the_core_form_no_cycle() {
    assert_none(&core_order::check(&Tree::read()), "move the shared item to the lower module");
}

#[test]
fn the_profile_dist_optimises_every_package() {
    assert_none(
        &profiles::check(&Tree::read()),
        "give it `opt-level = 3` under [profile.dist.package] in Cargo.toml",
    );
}
