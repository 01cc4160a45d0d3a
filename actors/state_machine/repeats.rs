//! Answers writes that were sent again.

use actix::prelude::*;

use super::StateMachineActor;
use crate::messages::reply::{Answers, Outcome};
use crate::messages::{ProposeAgain, Recall};

impl Handler<Recall> for StateMachineActor {
    type Result = ();
    fn handle(&mut self, Recall { repeats, otherwise }: Recall, _: &mut Self::Context) {
        let index = self.state.applied();
        let mut answers = Answers::default();
        let mut unanswered = Vec::new();
        for repeat in repeats {
            match self.state.recall(&repeat.command, repeat.place.is_some()) {
                Some(result) => answers.add(repeat.reply, Outcome { index, result }),
                None => unanswered.push(repeat),
            }
        }
        answers.send();
        if !unanswered.is_empty() {
            otherwise.do_send(ProposeAgain(unanswered));
        }
    }
}
