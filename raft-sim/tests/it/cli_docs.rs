//! Checks `--help` and the manual against the definition of the command line.

use std::{fs, path::PathBuf};

use clap::Command;
use raft_sim::{cli::args, schedule::swarm::ProfileId};

fn page(name: &str) -> String {
    let docs = PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("../docs");
    fs::read_to_string(docs.join(name)).unwrap()
}

/// `--help` is the only reference for flags, so none may lack a description.
#[test]
fn every_command_is_in_the_manual_and_every_argument_has_help() {
    let text = page("reference/cli.md");
    for command in args::command().get_subcommands().filter(|command| !command.is_hide_set()) {
        let name = command.get_name();
        assert!(
            text.contains(&format!("`{name}`")),
            "docs/reference/cli.md does not mention `{name}`"
        );
        assert!(command.get_about().is_some(), "{name} has no description");
        for arg in command.get_arguments() {
            assert!(arg.get_help().is_some(), "{name}: {} has no description", arg.get_id());
        }
    }
}

#[test]
fn help_and_manual_list_every_profile() {
    let command = args::command();
    let mut flags = command.find_subcommand("fuzz").unwrap().get_arguments();
    let help = flags.find(|arg| arg.get_id() == "profile").unwrap().get_help().unwrap().to_string();
    let text = page("simulate/profiles.md");
    for name in ProfileId::ALL.iter().map(|profile| profile.name()) {
        assert!(help.contains(name) && text.contains(&format!("`{name}`")), "{name}");
    }
}

#[test]
fn the_pages_mention_only_flags_and_commands_that_exist() {
    /// Flags of `cargo`, which the pages also use.
    const CARGO: [&str; 6] =
        ["--bin", "--features", "--git", "--locked", "--no-default-features", "--release"];

    let mut command = args::command();
    command.build();
    let commands: Vec<&str> = command.get_subcommands().map(Command::get_name).collect();
    let flags: Vec<String> = command
        .get_subcommands()
        .flat_map(|subcommand| subcommand.get_arguments().filter_map(|arg| arg.get_long()))
        .map(|long| format!("--{long}"))
        .chain(CARGO.map(str::to_owned))
        .collect();

    let text =
        ["reference/cli.md", "simulate/fuzzing.md", "simulate/ci.md", "simulate/profiles.md"]
            .map(page)
            .concat();
    for word in text.split(|c: char| !(c.is_ascii_alphanumeric() || c == '-')) {
        if word.len() > 2 && word.starts_with("--") && word.chars().any(char::is_alphabetic) {
            assert!(flags.iter().any(|flag| flag == word), "{word} is not a flag");
        }
    }

    for line in text.lines().filter_map(|line| line.strip_prefix("raft-sim ")) {
        let word = line.split_whitespace().next().unwrap_or_default();
        assert!(commands.contains(&word), "`{word}` is not a command");
    }
}

/// Help texts must not refer to repository files, because users who installed the binary have no
/// checkout.
#[test]
fn no_help_names_a_file_of_the_repository() {
    let root = PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("..");
    let mut command = args::command();
    command.build();

    let mut words_checked = 0;
    for command in command.get_subcommands_mut() {
        let help = command.render_long_help().to_string();
        for word in help.split(|c: char| c.is_whitespace() || "`'\"(),;:[]".contains(c)) {
            let word = word.trim_end_matches('.');
            let is_path = word.contains('/') || word.contains(".md");
            assert!(!(is_path && root.join(word).exists()), "{}: {word}", command.get_name());
            words_checked += 1;
        }
    }
    assert!(words_checked > 1_000, "{words_checked} words");
}
