//! The codec for locks, with or without owners.

use super::{
    super::{
        codec::{Codec, Tokens, describe_call, format_value, unknown_name},
        datum::Datum,
    },
    expect_echo,
};
use crate::{
    model::Model,
    models::lock::{self, Lock},
};

/// A codec for the lock model. It accepts `acquire` and `release` with an optional owner. A result
/// of `false` means that the request was rejected, and nil or `true` means success.
#[derive(Debug, Default)]
pub(in crate::formats) struct LockCodec {
    keys: Tokens,
    owners: Tokens,
}

impl Codec for LockCodec {
    type Model = Lock;

    fn call(&mut self, f: &str, key: &Datum, arg: &Datum) -> Result<lock::Call, String> {
        let key = self.keys.number(key);
        let owner = (*arg != Datum::Nil).then(|| self.owners.number(arg));
        match f {
            "acquire" => Ok(lock::Call::Acquire { key, owner }),
            "release" => Ok(lock::Call::Release { key, owner }),
            _ => Err(unknown_name(f, "acquire, release")),
        }
    }

    fn reply(&mut self, call: &lock::Call, ret: &Datum) -> Result<lock::Reply, String> {
        let (lock::Call::Acquire { owner, .. } | lock::Call::Release { owner, .. }) = *call;
        match ret {
            Datum::Bool(false) => Ok(lock::Reply::Refused),
            Datum::Bool(true) => Ok(lock::Reply::Done),
            _ => {
                let is_echo = owner.is_some_and(|owner| self.owners.number(ret) == owner);
                expect_echo(is_echo, ret).map(|()| lock::Reply::Done)
            }
        }
    }

    fn key_of(&self, call: &lock::Call) -> Datum {
        self.keys.name(Lock.key(call))
    }

    fn words(&self, call: &lock::Call, reply: Option<&lock::Reply>) -> String {
        let (f, owner) = match *call {
            lock::Call::Acquire { owner, .. } => ("acquire", owner),
            lock::Call::Release { owner, .. } => ("release", owner),
        };
        let owner = owner.map_or(Datum::Nil, |owner| self.owners.name(owner));
        let text = describe_call(f, &owner, reply.is_some());
        if reply == Some(&lock::Reply::Refused) { text + " refused" } else { text }
    }

    fn finds(&self, state: &Option<Option<u64>>, _call: &lock::Call) -> String {
        match state {
            None => "the lock was free".to_owned(),
            Some(None) => "the lock was held".to_owned(),
            Some(Some(owner)) => {
                format!("{} held the lock", format_value(&self.owners.name(*owner)))
            }
        }
    }

    fn begin(&mut self, value: &Datum) -> Result<Option<Option<u64>>, String> {
        Ok(match value {
            Datum::Nil | Datum::Bool(false) => None,
            Datum::Bool(true) => Some(None),
            owner => Some(Some(self.owners.number(owner))),
        })
    }

    fn begun(&self, state: &Option<Option<u64>>) -> Option<Datum> {
        Some(state.flatten().map_or(Datum::Bool(state.is_some()), |owner| self.owners.name(owner)))
    }
}
