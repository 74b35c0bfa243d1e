//! A call of the operator whose result the world looks at later.

use core::cell::Cell;
use std::rc::Rc;

use raft_runtime::{Call, Result};

use super::super::{World, clients::Caller, tasks::Duty};
use crate::runtime::Application;

/// Whether the call has succeeded. Its task holds the other reference until it ends or is dropped.
pub(super) struct OperatorCall(Rc<Cell<bool>>);

impl OperatorCall {
    /// Removes the call from `slot` if it has ended, and returns whether it has succeeded.
    pub(super) fn take_success(slot: &mut Option<Self>) -> bool {
        slot.take_if(|pending| Rc::strong_count(&pending.0) == 1).is_some_and(|ended| ended.0.get())
    }
}

impl<'a, A: Application> World<'a, A> {
    /// Makes the process on `host` run `call`, which `phrase` describes.
    pub(super) fn start_operator_call(
        &mut self,
        host: usize,
        phrase: String,
        call: Call<()>,
    ) -> OperatorCall {
        self.start_operator_task(host, |caller| async move {
            caller.call(|| format!("asks to {phrase}"), call).await
        })
    }

    /// Makes the process on `host` run `task`, which may consist of several calls.
    pub(super) fn start_operator_task<F: Future<Output = Result<()>> + 'a>(
        &mut self,
        host: usize,
        task: impl FnOnce(Rc<Caller<'a, A>>) -> F + 'a,
    ) -> OperatorCall {
        let has_succeeded = Rc::new(Cell::new(false));
        let pending = OperatorCall(Rc::clone(&has_succeeded));

        self.begin_event("operator", host);
        self.spawn(host, Duty::Background, |caller| async move {
            let result = task(caller).await;
            has_succeeded.set(result.is_ok());
        });
        pending
    }
}
