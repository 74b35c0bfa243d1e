//! Every mistake in a configuration gives an error that names the next step.

use std::{
    net::TcpListener,
    task::{Context, Poll},
    time::Duration,
};

use clap::{CommandFactory, FromArgMatches, Parser};
use raft_runtime::{
    ClientConfig, Config, Error, connect, connect_with, start,
    transport::{Connection, Listener},
};

use super::{Queue, start_error};
use crate::harness::single;

#[test]
fn mistakes_on_the_command_line_are_explained() {
    let a = "127.0.0.1:1";
    let b = "127.0.0.1:2";

    for (arguments, expected) in [
        ("--nonsense".into(), "unexpected argument '--nonsense'"),
        ("--id 0".into(), "0 is not a node id"),
        ("--id 1 --peers 127.0.0.1:1".into(), "write ID=ADDRESS"),
        (format!("--id 1 --peers one={a}"), "`one` is not an id"),
        (format!("--peers 1={a}"), "set --id"),
        (format!("--id 1 --peers 1={a},0={b}"), "--peers has the id 0"),
        (format!("--id 1 --peers 1={a},1={b}"), "lists n1 twice"),
        (format!("--id 1 --peers 1={a},2={a}"), "lists 127.0.0.1:1 twice"),
        (format!("--id 3 --peers 1={a},2={b}"), "add `3=ADDRESS`, or use --join"),
        (format!("--id 1 --peers 1={a},2=localhost"), "write HOST:PORT"),
        (format!("--id 1 --peers 1={a},2=http://localhost:2"), "write HOST:PORT"),
        (format!("--id 1 --peers 1={a},2=127.0.0.1:0"), "give the real port"),
        ("--id 1 --peers 1=0.0.0.0:1".into(), "use --listen"),
        ("--advertise [::]:1".into(), "stands for all interfaces"),
        (format!("--id 1 --peers 1={a} --advertise {b}"), "make them equal"),
        (format!("--join {a}"), "set --id"),
        (format!("--id 2 --join {a}"), "set --listen"),
        (format!("--id 2 --listen {b} --join localhost"), "write HOST:PORT"),
        (format!("--id 2 --listen {b} --join {a} --wait-until-added"), "cannot both join"),
        (format!("--id 2 --listen 127.0.0.1:0 --advertise {b} --join {b}"), "own address"),
        ("--election-timeout 5".into(), "time unit needed"),
        ("--election-timeout 0s".into(), "use a value from 1 ms"),
        ("--heartbeat 2s".into(), "below the election timeout of 500ms"),
        ("--link-timeout 50ms".into(), "several times the heartbeat"),
        ("--clients-max 0".into(), "use a number above 0"),
        ("--cluster=".into(), "has 0 bytes"),
    ] {
        let config = Config::from_arg_list(arguments.split(' '));
        match config.and_then(|config| start(config.in_memory(), Queue::default())) {
            Err(Error::Config(message)) => assert!(message.contains(expected), "{message}"),
            other => panic!("{arguments}: {other:?}"),
        }
    }
}

#[test]
fn mistakes_in_code_are_explained() {
    let many = (1..=10).map(|id| (id, format!("127.0.0.1:{id}")));
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let taken = listener.local_addr().unwrap().to_string();

    for (config, expected) in [
        (single().id(1).peers(many), "at most 9 voters"),
        (single().frame_bytes_max(10), "from 4 KiB"),
        (single().call_timeout(Duration::ZERO), "the call timeout is 0ns"),
        (single().election_timeout(Duration::MAX), "to 365 days"),
        (single().metrics_prefix("my-app"), "use letters"),
        (single().options(|options| options.priority = 11), "options of the node are invalid"),
        (single().data("elsewhere"), "remove one of them"),
        (single().listen(&taken), "--listen sets another address"),
        (single().listener(listener), "remove one of them"),
    ] {
        let message = start_error(config);
        assert!(message.contains(expected), "{message}");
    }

    assert!(matches!(connect::<Queue>([""; 0]), Err(Error::Config(_))));
    assert!(matches!(connect::<Queue>(["localhost"]), Err(Error::Config(_))));
    let config = ClientConfig::new(["127.0.0.1:1"]).link_timeout(Duration::ZERO);
    assert!(matches!(connect_with::<Queue>(config), Err(Error::Config(_))));
}

/// Stands for a socket that is bound to all interfaces.
struct Exposed;

impl Listener for Exposed {
    fn address(&self) -> String {
        "0.0.0.0:1".into()
    }

    fn poll_accept(&mut self, _: &mut Context<'_>) -> Poll<std::io::Result<(Connection, String)>> {
        Poll::Pending
    }

    fn is_exposed(&self) -> bool {
        true
    }
}

#[test]
fn an_exposed_listener_needs_consent_and_an_address_to_advertise() {
    let exposed = || Config::new().in_memory().listener(Exposed);
    assert!(start_error(exposed()).contains("--insecure"));
    assert!(start_error(exposed().insecure()).contains("with --advertise"));
}

#[test]
fn a_second_start_reports_the_locked_directory_rather_than_the_port() {
    let directory = tempfile::tempdir().unwrap();
    let config = |address: &str| Config::new().data(directory.path()).listen(address);
    let first = start(config("127.0.0.1:0"), Queue::default()).unwrap();

    let second = start(config(first.address().unwrap()), Queue::default());
    assert!(matches!(second, Err(Error::Store(_))), "{second:?}");
    first.shutdown().wait().unwrap();
}

#[test]
fn the_flags_fit_into_an_applications_parser() {
    /// My application
    #[derive(Parser)]
    struct Application {
        #[command(flatten)]
        raft: Config,
        #[arg(long)]
        colour: String,
    }

    let line = "app --colour red --id 7 --listen 127.0.0.1:0 --store memory";
    let application = Application::try_parse_from(line.split(' ')).unwrap();
    assert_eq!(application.colour, "red");
    let queue = start(application.raft, Queue::default()).unwrap();
    assert_eq!(queue.node().map(|node| node.0), Some(7));
}

#[derive(Parser)]
#[command(name = "my-app")]
struct Own {
    #[arg(long, default_value = "red")]
    colour: String,
}

#[test]
fn a_programs_flags_combine_with_the_commands_the_probes_and_the_variables() {
    let serve = clap::Command::new("serve");
    for (program, line) in
        [(Own::command(), "app"), (Own::command().subcommand(serve), "app serve")]
    {
        let program = Config::command(program).unwrap();
        program.clone().debug_assert();
        let parse = |line: String| program.clone().try_get_matches_from(line.split(' ')).unwrap();

        let status = parse("app --colour blue status --servers 127.0.0.1:1 --json".into());
        assert_eq!(Own::from_arg_matches(&status).unwrap().colour, "blue");
        let client = Config::from_matches(&status).unwrap().client();
        assert!(format!("{client:?}").contains("127.0.0.1:1\""), "{client:?}");

        let server = parse(format!("{line} --id 7 --probes 127.0.0.1:0 --cluster shop"));
        let config = format!("{:?}", Config::from_matches(&server).unwrap());
        assert!(config.contains("7") && config.contains("shop"), "{config}");

        let variables: Vec<_> = program.get_arguments().filter_map(clap::Arg::get_env).collect();
        assert!(
            ["MY_APP_COLOUR", "MY_APP_SERVERS"]
                .iter()
                .all(|name| variables.contains(&name.as_ref()))
        );
    }
}

#[test]
fn a_program_cannot_hide_a_flag_or_a_command_of_the_runtime() {
    let with_flag = Own::command().arg(clap::Arg::new("health").long("probes"));
    let with_command = Own::command().subcommand(clap::Command::new("status"));
    for (program, name) in [(with_flag, "`probes`"), (with_command, "`status`")] {
        let error = Config::command(program).unwrap_err().to_string();
        assert!(error.contains(name), "{error}");
    }
}
