//! What a halted node reports.

use super::*;

#[test]
fn a_halt_reports_the_panic_that_poisoned_a_lock_and_not_its_reader() {
    let (report, reported) = mpsc::channel();
    let shutdown = ShutdownHandle::begin(move |halted| drop(report.send(halted.why)));
    let state = quorate_sync::RwLock::ranked(quorate_sync::Rank::State, ());
    let unwinding = catch_unwind(|| {
        let _changing = state.write();
        panic!("the cause")
    });
    thread::scope(|threads| {
        threads.spawn(|| {
            shutdown.adopt_thread();
            assert_eq!(attempt(|| drop(state.read())), None);
        });
        assert_eq!(reported.recv_timeout(Duration::from_millis(200)).ok(), None);
        attempt(|| unwinding.unwrap_or_else(|panic| resume_unwind(panic))).unwrap_or(());
    });
    assert!(reported.recv().unwrap().ends_with("the cause"));
}
