//! The advice for each way in which a release can change its types.

use super::*;

/// Defines the module of a release with a state machine `Bank`, which uses postcard by default.
macro_rules! release {
    ($module:ident, $($rest:tt)*) => {
        release!(in Encoding::Postcard, $module, $($rest)*);
    };
    (in $encoding:expr, $module:ident, $version:expr, { $($field:ident),* }, enum $variants:tt,
        $amount:expr $(, $more:item)*) => {
        mod $module {
            use super::*;

            #[derive(Clone, Debug, Serialize, Deserialize)]
            pub(super) enum Command $variants

            #[derive(Default, Serialize, Deserialize)]
            pub(super) struct Bank {
                $($field: i64),*
            }

            impl Machine for Bank {
                type Command = Command;
                type Reply = i64;
                type Query = Command;
                type Answer = i64;
                const VERSION: u32 = $version;
                const ENCODING: Encoding = $encoding;

                fn apply(&mut self, _: &Applying, command: Command) -> i64 {
                    self.balance = self.query(command);
                    self.balance
                }

                fn query(&self, command: Command) -> i64 {
                    use Command::*;
                    let amount: fn(Command) -> i64 = $amount;
                    self.balance + amount(command)
                }

                $($more)*
            }
        }
    };
}

release!(first, 1, { balance, debt },
    enum { Add(i64), Move { from: i64, to: i64 } },
    |command| match command {
        Add(amount) => amount,
        Move { from, to } => to - from,
    }
);

/// Expands to a closure that tests the upgrade to a release, with its commands for a random amount.
macro_rules! upgrade {
    ($old:ident => $new:ident, |$amount:ident| $commands:expr) => {
        || {
            use $new::Command::*;
            let generate = |random: &mut raft_sim::Random| {
                let $amount = random.below(9) as i64 + 1;
                let commands = $commands;
                commands[random.below(commands.len() as u64) as usize].clone()
            };
            let simulation = Simulation::new($new::Bank::default).upgrade_from($old::Bank::default);
            simulation.commands_with(generate).queries_with(generate).check(0..2);
        }
    };
}

/// Defines a release that appends the variant `Reset`.
macro_rules! appending {
    ($module:ident, $version:expr, $needs:expr) => {
        release!($module, $version, { balance, debt },
            enum { Add(i64), Move { from: i64, to: i64 }, Reset },
            |command| match command {
                Add(amount) => amount,
                Move { from, to } => to - from,
                Reset => 7,
            },
            fn needs(command: &Command) -> u32 {
                if matches!(command, Command::Reset) { $needs } else { 1 }
            }
        );
    };
}

#[track_caller]
fn assert_advice(upgrade: impl FnOnce(), parts: &[&str], wrong_advice: &str) {
    let text = panic_of(upgrade);
    assert_has(&text, parts);
    assert!(!text.contains(wrong_advice) && !text.contains("the cluster fails"), "{text}");
}

#[test]
fn an_appended_variant_with_needs_passes_as_a_command_and_as_a_query() {
    appending!(second, 2, 2);
    upgrade!(first => second, |amount| [Add(amount), Reset])();
}

#[test]
fn renamed_fields_and_variants_need_a_version_and_an_alias() {
    release!(second, 2, { balance, debt },
        enum { Pay(i64), Move { from: i64, into: i64 } },
        |command| match command {
            Pay(amount) => amount,
            Move { from, into } => into - from,
        }
    );
    let upgrade = upgrade!(first => second, |amount| [Pay(amount), Move { from: 1, into: amount }]);
    assert_advice(upgrade, &["without `#[serde(alias)]`"], "from_older");

    release!(same_version, 1, { balance, debt },
        enum { #[serde(alias = "Add")] Pay(i64), Move { from: i64, to: i64 } },
        |command| match command {
            Pay(amount) => amount,
            Move { from, to } => to - from,
        }
    );
    let upgrade = upgrade!(first => same_version, |amount| [Pay(amount)]);
    assert_advice(upgrade, &["is new", "Raise `Machine::VERSION`"], "from_older");

    release!(aliased, 2, { balance, debt },
        enum { #[serde(alias = "Add")] Pay(i64), Move { from: i64, #[serde(alias = "to")] into: i64 } },
        |command| match command {
            Pay(amount) => amount,
            Move { from, into } => into - from,
        }
    );
    upgrade!(first => aliased, |amount| [Pay(amount), Move { from: 1, into: amount }])();
}

#[test]
fn a_missing_needs_or_version_is_named() {
    appending!(no_needs, 2, 1);
    let parts = ["old code cannot decode the command \"Reset\"", "from `Machine::needs`"];
    assert_advice(upgrade!(first => no_needs, |n| [Add(n), Reset]), &parts, "from_older");

    appending!(neither, 1, 1);
    let parts = ["Raise `Machine::VERSION`", "`Machine::needs`"];
    assert_advice(upgrade!(first => neither, |n| [Add(n), Reset]), &parts, "from_older");

    appending!(no_version, 1, 2);
    let parts = ["`Machine::needs` returns 2", "raise `VERSION`"];
    assert_advice(upgrade!(first => no_version, |n| [Add(n), Reset]), &parts, "from_older");
}

#[test]
fn a_needs_that_returns_the_previous_version_is_found() {
    release!(second, 2, { balance, debt }, enum { Add(i64) }, |Add(amount)| amount);
    release!(third, 3, { balance, debt }, enum { Add(i64), Reset }, |command| match command {
        Add(amount) => amount,
        Reset => 7,
    }, fn needs(command: &Command) -> u32 {
        if matches!(command, Command::Reset) { 2 } else { 1 }
    });
    let parts = ["in version 2", "from `Machine::needs`"];
    assert_advice(upgrade!(second => third, |n| [Add(n), Reset]), &parts, "from_older");
}

#[test]
fn a_changed_state_needs_a_version_and_from_older() {
    release!(same_version, 1, { balance, debt, fees },
        enum { Add(i64), Move { from: i64, to: i64 } },
        |command| match command {
            Add(amount) => amount,
            Move { from, to } => to - from,
        }
    );
    let parts = ["its version has not", "`Machine::from_older`"];
    assert_advice(upgrade!(first => same_version, |n| [Add(n)]), &parts, "needs");

    let parts = ["`Machine::from_older` is missing"];
    release!(added, 2, { balance, debt, fees }, enum { Add(i64) }, |Add(amount)| amount);
    assert_advice(upgrade!(first => added, |n| [Add(n)]), &parts, "needs");

    release!(reordered, 2, { debt, balance }, enum { Add(i64) }, |Add(amount)| amount);
    assert_advice(upgrade!(first => reordered, |n| [Add(n)]), &parts, "needs");
}

#[test]
fn a_field_that_is_added_to_a_command_is_named() {
    release!(second, 1, { balance, debt },
        enum { Add(i64), Move { from: i64, to: i64, note: Option<String> } },
        |command| match command {
            Add(amount) => amount,
            Move { from, to, .. } => to - from,
        }
    );
    let upgrade = upgrade!(first => second, |to| [Add(to), Move { from: 1, to, note: None }]);
    assert_advice(upgrade, &["old code cannot decode", "A field was added"], "from_older");
}

#[test]
fn reordered_variants_and_fields_are_named() {
    let parts = ["must not be reordered"];
    release!(variants, 2, { balance, debt },
        enum { Move { from: i64, to: i64 }, Add(i64) },
        |command| match command {
            Add(amount) => amount,
            Move { from, to } => to - from,
        }
    );
    let upgrade = upgrade!(first => variants, |to| [Add(to), Move { from: 1, to }]);
    assert_advice(upgrade, &parts, "needs");

    release!(fields, 2, { balance, debt },
        enum { Add(i64), Move { to: i64, from: i64 } },
        |command| match command {
            Add(amount) => amount,
            Move { from, to } => to - from,
        }
    );
    let upgrade = upgrade!(first => fields, |to| [Add(to), Move { from: 1, to }]);
    assert_advice(upgrade, &parts, "needs");
}

#[test]
fn a_changed_variant_that_is_never_generated_is_found_by_its_shape() {
    release!(second, 2, { balance, debt },
        enum { Add(i64), Move { to: i64, from: i64 } },
        |command| match command {
            Add(amount) => amount,
            Move { from, to } => to - from,
        }
    );
    let parts = ["command types are incompatible", "`Move.from`", "Restore the old order"];
    assert_advice(upgrade!(first => second, |n| [Add(n)]), &parts, "needs");
}

#[test]
fn the_move_to_cbor_needs_a_version() {
    release!(in Encoding::CborSince(2), moved, 2, { balance, debt }, enum { Add(i64) }, |Add(amount)| amount);
    upgrade!(first => moved, |n| [Add(n)])();

    release!(in Encoding::Cbor, switched, 2, { balance, debt }, enum { Add(i64) }, |Add(amount)| amount);
    assert_advice(upgrade!(first => switched, |n| [Add(n)]), &["`Encoding::CborSince`"], "needs");
}

#[test]
fn a_field_that_is_added_in_cbor_needs_a_default_and_a_version() {
    release!(in Encoding::Auto, old, 1, { balance }, enum { Pay { amount: i64 } }, |Pay { amount }| amount);
    macro_rules! tipping {
        ($module:ident, $tip:ty, $needs:expr) => {
            release!(in Encoding::Auto, $module, 2, { balance }, enum { Pay { amount: i64, tip: $tip } },
                |Pay { amount, tip }| amount + Option::<i64>::from(tip).unwrap_or(0),
                fn needs(Command::Pay { tip, .. }: &Command) -> u32 {
                    if Option::<i64>::from(*tip).is_some() { $needs } else { 1 }
                }
            );
        };
    }

    tipping!(right, Option<i64>, 2);
    upgrade!(old => right, |amount| [Pay { amount, tip: None }, Pay { amount, tip: Some(1) }])();

    tipping!(no_needs, Option<i64>, 1);
    let upgrade = upgrade!(old => no_needs, |amount| [Pay { amount, tip: Some(1) }]);
    assert_advice(upgrade, &["from `Machine::needs`"], "from_older");

    tipping!(no_default, i64, 2);
    let upgrade = upgrade!(old => no_default, |amount| [Pay { amount, tip: 1 }]);
    assert_advice(upgrade, &["new code cannot decode", "`#[serde(default)]`"], "from_older");
}
