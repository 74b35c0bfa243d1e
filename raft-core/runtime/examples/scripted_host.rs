//! A host of named counters that takes one command per line of its standard input, and prints one line
//! for each. `.ci/nightly/upgrade_groups` also compiles it against earlier releases.
//!
//! | command | effect |
//! |---|---|
//! | `open NAME [MEMBER]...` | Opens a replica. |
//! | `add NAME` | Adds 1, and prints the sum. |
//! | `health` | Prints the host's health. |

use std::{error::Error, io::stdin};

use raft_runtime::{
    Config, GroupConfig, Plain, Runtime,
    machines::{Counter, CounterCommand},
};

fn execute(host: &Runtime, line: &str) -> Result<String, Box<dyn Error>> {
    let words: Vec<&str> = line.split_whitespace().collect();
    match words[..] {
        ["open", name, ref members @ ..] => {
            let mut group = GroupConfig::new(name);
            if !members.is_empty() {
                let members: Result<Vec<u64>, _> = members.iter().map(|id| id.parse()).collect();
                group = group.members(members?);
            }
            host.group_with_format(group, Plain(Counter::default()))?;
        }
        ["add", name] => {
            let counter = host.handle::<Counter>(name)?;
            return Ok(counter.write(CounterCommand::Add(1)).wait()?.to_string());
        }
        ["health"] => return Ok(host.health().wait()?.to_string()),
        _ => return Err(format!("unknown command `{line}`").into()),
    }
    Ok("ok".into())
}

fn main() -> Result<(), Box<dyn Error>> {
    let host = Runtime::start(Config::from_args()?)?;
    for line in stdin().lines() {
        match execute(&host, &line?) {
            Ok(result) => println!("{result}"),
            Err(error) => println!("error: {error}"),
        }
    }
    Ok(host.shutdown().wait()?)
}
