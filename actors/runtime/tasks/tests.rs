//! Tests of what the actors rely on in actix.

use tokio::sync::mpsc;

use super::*;

/// Reports how many inputs each drain finds.
struct Counter {
    inputs: usize,
    batches: mpsc::UnboundedSender<usize>,
}

#[derive(Message)]
#[rtype(result = "()")]
enum Step {
    Input,
    Drain,
}

impl Actor for Counter {
    type Context = Context<Self>;
}

impl Handler<Step> for Counter {
    type Result = ();
    fn handle(&mut self, step: Step, ctx: &mut Self::Context) {
        match step {
            Step::Input => {
                self.inputs += 1;
                if self.inputs == 1 {
                    ctx.notify(Step::Drain);
                }
            }
            Step::Drain => _ = self.batches.send(std::mem::take(&mut self.inputs)),
        }
    }
}

/// The default of `limits.batch` and its text depend on this number.
#[actix_rt::test]
async fn an_actor_with_a_full_mailbox_drains_after_at_most_512_messages() {
    let (batches, mut sizes) = mpsc::unbounded_channel();
    let counter = Counter { inputs: 0, batches }.start();
    (0..5_000).for_each(|_| counter.do_send(Step::Input));
    let mut all = Vec::new();
    while all.iter().sum::<usize>() < 5_000 {
        all.push(sizes.recv().await.unwrap());
    }
    assert_eq!(all.iter().max(), Some(&512), "{all:?}");
}
