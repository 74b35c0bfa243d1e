//! Checks that the profile `dist` inherits no low optimisation level from `release`.

use super::tree::Tree;

/// Reports the packages that `dist` does not optimise fully.
pub(crate) fn check(tree: &Tree) -> Vec<String> {
    let manifest: toml::Table = tree.text("Cargo.toml").parse().expect("the manifest is valid");
    let packages = |profile: &str| manifest["profile"].get(profile)?.get("package")?.as_table();
    let level = |profile, name: &str| packages(profile)?.get(name)?.get("opt-level");

    let mut problems = Vec::new();
    for name in packages("release").into_iter().flat_map(toml::Table::keys) {
        let inherited = level("dist", name).or_else(|| level("release", name));
        if inherited.is_some_and(|level| level.as_integer() != Some(3)) {
            problems.push(format!("dist does not optimise {name} fully"));
        }
    }
    problems
}

#[test]
fn an_exception_that_dist_inherits_is_reported() {
    let problems_in = |text: &str| check(&Tree::of(&[("Cargo.toml", text)])).len();
    let release = "profile.release.package.a.opt-level = 0\n";
    assert_eq!(problems_in(release), 1);
    assert_eq!(problems_in(&format!("{release}profile.dist.package.a.opt-level = 3")), 0);
}
