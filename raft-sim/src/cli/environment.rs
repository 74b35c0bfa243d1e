//! Detects misspelt `RAFT_SIM_` environment variables, which clap would ignore.
//!
//! Users' scripts have variables of their own with that prefix. A name is therefore a mistake only
//! if it is one edit away from the variable of a flag that the command has but was not given.

use std::env;

use clap::{Arg, ArgMatches, Command, parser::ValueSource};

use crate::cli::{args, error::CliError};

/// Fails if an environment variable was evidently meant for a flag of the command in `matches`.
pub(super) fn check_spelling(matches: &ArgMatches) -> Result<(), CliError> {
    let root = args::command();
    let Some((name, values)) = matches.subcommand() else { return Ok(()) };
    let Some(command) = root.find_subcommand(name) else { return Ok(()) };

    let all_flags = root.get_subcommands().flat_map(Command::get_arguments);
    let valid: Vec<&str> = all_flags.filter_map(variable_of).collect();
    let unset_flags = command.get_arguments().filter(|flag| !is_given(flag, values));
    let unset: Vec<&str> = unset_flags.filter_map(variable_of).collect();

    let names = env::vars_os().filter_map(|(name, _)| name.into_string().ok());
    for given in names.filter(|name| !valid.contains(&name.as_str())) {
        let uppercase = given.to_uppercase();
        let similar = unset.iter().filter(|name| strsim::osa_distance(&uppercase, name) <= 1);
        let known: Vec<String> = similar.map(|name| (*name).to_owned()).collect();
        if !known.is_empty() {
            return Err(CliError::UnknownName { what: "environment variable", given, known });
        }
    }
    Ok(())
}

fn variable_of(flag: &Arg) -> Option<&str> {
    flag.get_env()?.to_str()
}

fn is_given(flag: &Arg, values: &ArgMatches) -> bool {
    let source = values.value_source(flag.get_id().as_str());
    matches!(source, Some(ValueSource::CommandLine | ValueSource::EnvVariable))
}
