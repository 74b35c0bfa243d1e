//! A panic in any method of the state machine is reported with the name of that method.

use raft_runtime::Scope;

use super::*;

const METHODS: [&str; 9] = [
    "apply",
    "query",
    "needs",
    "scope",
    "binds_to_session",
    "command_frees_space",
    "session_ended",
    "replicated_deadline_ns",
    "replicated_tick",
];

/// Panics in the method that its commands and queries name.
#[derive(Default, Serialize, Deserialize)]
struct Fragile(String);

fn panic_if(name: &str, method: &str) {
    assert_ne!(name, method, "planted");
}

impl Machine for Fragile {
    type Command = String;
    type Reply = ();
    type Query = String;
    type Answer = ();
    const VERSION: u32 = 2;

    fn apply(&mut self, _: &Applying, name: String) {
        panic_if(&name, "apply");
        self.0 = name;
    }

    fn query(&self, name: String) {
        panic_if(&name, "query");
    }

    fn needs(name: &String) -> u32 {
        panic_if(name, "needs");
        1
    }

    fn scope(name: &String) -> Scope {
        panic_if(name, "scope");
        Scope::Everything
    }

    fn binds_to_session(name: &String) -> bool {
        panic_if(name, "binds_to_session");
        true
    }

    fn command_frees_space(name: &String) -> bool {
        panic_if(name, "command_frees_space");
        false
    }

    fn session_ended(&mut self, _: &Applying, _: SessionId) {
        panic_if(&self.0, "session_ended");
    }

    fn replicated_deadline_ns(&self) -> Option<u64> {
        panic_if(&self.0, "replicated_deadline_ns");
        (self.0 == "replicated_tick").then_some(1 << 50)
    }

    fn replicated_tick(&mut self, _: &Applying) {
        panic_if(&self.0, "replicated_tick");
    }
}

#[test]
fn a_panic_names_its_method_and_its_place() {
    for method in sample(METHODS) {
        let name = || Just(method.to_owned());
        let simulation = Simulation::new(Fragile::default).commands(name()).queries(name());
        let text = panic_of(|| simulation.check(0..2));
        assert_has(&text, &[&format!("`{method}` panics at"), "callbacks.rs", "planted"]);
        assert!(!text.contains("the cluster fails"), "{text}");
    }
}

#[test]
fn a_panic_in_to_older_is_found_in_an_upgrade() {
    let text = panic_of(|| upgrade(PANICS_IN_TO_OLDER, 0..2));
    assert_has(&text, &["`to_older` panics at", "simulation.rs", "planted"]);
}

#[test]
fn a_panic_of_the_constructor_is_reported() {
    let simulation = Simulation::new(|| -> Sum { panic!("planted") }).commands(Just(1));
    assert_has(&panic_of(|| simulation.check(0..1)), &["creating the state machine panics"]);
}
