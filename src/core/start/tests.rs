//! A table of starts, and seeded combinations of all inputs.

use quorate_raft::Random;

use super::*;

const OWN: ClusterId = ClusterId(5);
const RUNNING: ClusterId = ClusterId(6);

/// The inputs of one start.
#[derive(Clone, Debug)]
struct Case {
    files: Files,
    flags: Flags,
    answers: Answers,
}

type Change = fn(&mut Case);

impl Case {
    /// Node 1 with an empty directory, after these changes.
    fn of(changes: &[Change]) -> Self {
        let node = Configured {
            cluster: "demo".into(),
            cluster_id: OWN,
            id: NodeId(1),
            engine: Some("segments".into()),
            seeks_cluster: false,
        };
        let flags = Flags { node: Some(node), ..Flags::default() };
        let mut case = Self { files: Files::default(), flags, answers: Answers::default() };
        changes.iter().for_each(|change| change(&mut case));
        case
    }

    fn decide(&self) -> Decision {
        decide(&self.files, &self.flags, &self.answers)
    }

    fn node(&mut self) -> &mut Configured {
        self.flags.node.as_mut().unwrap()
    }

    fn etcd(&mut self) -> &mut EtcdFlags {
        self.flags.etcd.get_or_insert_default()
    }

    fn own(&mut self, format: u64) {
        let owner = Owner {
            cluster: "demo".into(),
            cluster_id: OWN,
            node: NodeId(1),
            incarnation: 7,
            format,
        };
        self.files.identity = Identity::Of(owner);
        self.files.has_log = true;
        self.files.engine = Some("segments".into());
    }
}

const DATA: Change = |it| it.own(1);
const NEWER: Change = |it| it.own(LEVEL + 1);
const WHOLE: Change = |it| it.files.startup_check = Some(StartupCheck::Start);
const NO_LOG: Change = |it| it.files.startup_check = Some(StartupCheck::Stop(LogDamage::Lost));
const BAD_CHECKPOINT: Change = |it| {
    it.files.startup_check =
        Some(StartupCheck::Repair { cause: String::new(), needs_leader: true });
};
const NO_IDENTITY: Change = |it| it.files.identity = Identity::Lost;
const BAD_IDENTITY: Change = |it| it.files.identity = Identity::Damaged(String::new());
const BAD_PEERS: Change = |it| it.files.peers_damage = Some(String::new());
const LOCKED: Change = |it| it.files.holder = Some(Holder::default());
const FENCED: Change = |it| it.files.fenced = Some(String::new());
const RESTORING: Change = |it| it.files.restore = Some(InterruptedRestore::default());
const BESIDE: Change = |it| it.files.restore_beside = Some(InterruptedRestore::default());
const WAITED: Change = |it| it.files.first_start = Some(FirstStart { was_refused: false });
const REFUSED: Change = |it| it.files.first_start = Some(FirstStart { was_refused: true });
const UNUSED: Change = |it| it.files.is_unused = Some(true);
const USED: Change = |it| it.files.is_unused = Some(false);
const SWITCHING: Change = |it| it.files.is_switching = true;
const REMOVED: Change = |it| it.files.member = Member::Removed;
const FOREIGN: Change = |it| it.files.member = Member::Foreign;
const ETCDS: Change = |it| it.files.member = Member::Etcd;
const WAL: Change =
    |it| it.files.etcd_log = Some(EtcdLog { first_file: Some("0.wal".into()), path: "wal".into() });
const NO_WAL: Change = |it| it.files.etcd_log = Some(EtcdLog::default());
const ETCD_RAN: Change = |it| it.files.is_restored_by_etcd = Some(false);
const ETCD_RESTORED: Change = |it| it.files.is_restored_by_etcd = Some(true);
const FORCED_BEFORE: Change = |it| it.files.had_force_flag = true;
const JOINS: Change = |it| it.flags.joins = true;
const SEEKS: Change = |it| it.node().seeks_cluster = true;
const OTHER_ID: Change = |it| it.node().id = NodeId(2);
const OTHER_NAME: Change = |it| it.node().cluster = "other".into();
const OTHER_LIST: Change = |it| it.node().cluster_id = RUNNING;
const OTHER_ENGINE: Change = |it| it.node().engine = Some("other".into());
const FLAGS: Change = |it| _ = it.etcd();
const FORCE: Change = |it| it.etcd().forces = true;
const WAL_DIR: Change = |it| it.etcd().has_wal_dir = true;
const REACHABLE: Change = |it| it.etcd().is_reachable = true;
const RUNS: Change = |it| it.answers.is_cluster_running = Some(true);
const NONE_RUNS: Change = |it| it.answers.is_cluster_running = Some(false);
const ANSWERED: Change = |it| {
    let cluster = RunningCluster { name: "demo".into(), id: RUNNING, address: String::new() };
    it.answers.cluster = Some(cluster);
};
const CALLED: Change = |it| it.answers.member_with_data = Some(MemberWithData::Caller("A".into()));
const NOT_CALLED: Change = |it| it.answers.member_with_data = Some(MemberWithData::NotFound);

#[test]
fn each_start_that_goes_on_gets_its_decision() {
    use Decision::{Bootstrap, Force, Join, Prepare, Read, Repair, Start, TakeOver, Wait};
    let fenced = Step::RecordFenced(bootstrapped_again("a member at A"));
    let table: &[(&[Change], Decision)] = &[
        (&[], Bootstrap),
        (&[DATA], Read(Part::Data)),
        (&[DATA, WHOLE, JOINS, SEEKS, OTHER_LIST, BESIDE], Start),
        (&[DATA, BAD_CHECKPOINT], Repair { cause: String::new(), needs_leader: true }),
        (&[JOINS], Wait(PeerQuestion::ClusterToJoin)),
        (&[JOINS, ANSWERED, BESIDE], Join(RUNNING)),
        (&[JOINS, FENCED], Prepare(Step::ForgetFenced)),
        (&[SEEKS], Wait(PeerQuestion::ListedNodes)),
        (&[SEEKS, NONE_RUNS], Bootstrap),
        (&[SEEKS, RUNS, ANSWERED], Join(RUNNING)),
        (&[DATA, WHOLE, WAITED, SEEKS], Start),
        (&[DATA, REFUSED, SEEKS, RUNS, UNUSED], Prepare(Step::Discard)),
        (&[DATA, WAITED, OTHER_LIST], Read(Part::Term)),
        (&[DATA, WAITED, OTHER_LIST, UNUSED], Prepare(Step::Discard)),
        (&[DATA, WHOLE, WAITED, OTHER_LIST, USED], Start),
        (&[DATA, WAITED, JOINS, UNUSED, OTHER_ID, FLAGS], Prepare(Step::Discard)),
        (&[DATA, WHOLE, REMOVED], Start),
        (&[DATA, REMOVED, FLAGS], Prepare(Step::SetDataAside)),
        (&[SWITCHING, FLAGS], Prepare(Step::FinishSwitch)),
        (&[ETCDS, FLAGS], Read(Part::EtcdLog)),
        (&[ETCDS, FLAGS, WAL], Read(Part::EtcdDatabase)),
        (&[ETCDS, FLAGS, WAL, ETCD_RAN], TakeOver { is_forced: false }),
        (&[ETCDS, FORCE, WAL, ETCD_RAN], TakeOver { is_forced: true }),
        (&[DATA, ETCDS, FORCE, FORCED_BEFORE, WAL, ETCD_RESTORED], TakeOver { is_forced: false }),
        (&[DATA, FORCE], Force),
        (&[DATA, WHOLE, FORCE, FORCED_BEFORE, WAL_DIR, WAL, REACHABLE], Start),
        (&[REACHABLE], Wait(PeerQuestion::MembersWithData)),
        (&[REACHABLE, NOT_CALLED, WAL_DIR, NO_WAL, FORCE], Bootstrap),
        (&[REACHABLE, CALLED], Prepare(fenced)),
        (&[REACHABLE, JOINS, ANSWERED], Join(RUNNING)),
    ];
    for (row, (changes, wanted)) in table.iter().enumerate() {
        assert_eq!(Case::of(changes).decide(), *wanted, "row {row}");
    }
}

#[test]
fn each_refusal_has_its_cause() {
    let table: &[(&[Change], Cause)] = &[
        (&[DATA, LOCKED, OTHER_ID], Cause::InUse),
        (&[DATA, LOCKED, REMOVED, FLAGS], Cause::InUse),
        (&[DATA, RESTORING, LOCKED], Cause::InterruptedRestore),
        (&[BESIDE], Cause::InterruptedRestore),
        (&[FENCED], Cause::Fenced),
        (&[DATA, FENCED, JOINS, FORCE], Cause::Fenced),
        (&[ETCDS], Cause::EtcdsFiles),
        (&[DATA, SWITCHING], Cause::EtcdsFiles),
        (&[ETCDS, FLAGS, NO_WAL], Cause::EtcdsFiles),
        (&[DATA, ETCDS, FLAGS, WAL, ETCD_RAN], Cause::EtcdsFiles),
        (&[WAL_DIR, WAL], Cause::EtcdsFiles),
        (&[FOREIGN, FLAGS], Cause::Foreign),
        (&[DATA, OTHER_NAME], Cause::Foreign),
        (&[DATA, WAITED, JOINS, UNUSED, OTHER_ID], Cause::Foreign),
        (&[NEWER], Cause::Newer),
        (&[NO_IDENTITY, JOINS], Cause::DamagedIdentity),
        (&[BAD_IDENTITY], Cause::DamagedIdentity),
        (&[DATA, BAD_PEERS], Cause::DamagedIdentity),
        (&[DATA, NO_LOG], Cause::DamagedLog),
        (&[DATA, OTHER_ENGINE], Cause::OtherEngine),
        (&[JOINS, ANSWERED, OTHER_NAME], Cause::OtherCluster),
    ];
    for (row, (changes, wanted)) in table.iter().enumerate() {
        let decision = Case::of(changes).decide();
        let is_right = matches!(&decision, Decision::Refuse(it) if it.cause == *wanted);
        assert!(is_right, "row {row}: {decision:?}");
    }
}

/// Each input is drawn by itself. A case has few faults, or nearly all would be refused.
fn drawn(seed: u64) -> Case {
    let usual = [
        DATA,
        WHOLE,
        WAITED,
        REFUSED,
        UNUSED,
        USED,
        WAL,
        ETCD_RAN,
        ETCD_RESTORED,
        FORCED_BEFORE,
        JOINS,
        SEEKS,
        OTHER_LIST,
        FLAGS,
        FORCE,
        REACHABLE,
        RUNS,
        NONE_RUNS,
        ANSWERED,
        CALLED,
        NOT_CALLED,
    ];
    let faults = [
        NEWER,
        NO_LOG,
        BAD_CHECKPOINT,
        NO_IDENTITY,
        BAD_IDENTITY,
        BAD_PEERS,
        LOCKED,
        FENCED,
        RESTORING,
        BESIDE,
        SWITCHING,
        REMOVED,
        FOREIGN,
        ETCDS,
        NO_WAL,
        OTHER_ID,
        OTHER_NAME,
        OTHER_ENGINE,
        WAL_DIR,
    ];
    let mut random = Random::new(seed);
    let mut changes: Vec<Change> = usual.into_iter().filter(|_| random.below(5) < 2).collect();
    changes.extend(faults.into_iter().filter(|_| random.below(12) == 0));
    Case::of(&changes)
}

#[test]
fn no_combination_gives_up_data_or_asks_for_what_it_has() {
    for case in (0..20_000).map(drawn) {
        let Case { files, flags, answers } = &case;
        let is_free = files.holder.is_none() && files.restore.is_none() && !files.is_switching;
        let is_clear = is_free && files.fenced.is_none();
        let is_new = matches!(files.identity, Identity::New);
        let is_right = match case.decide() {
            Decision::Bootstrap | Decision::Join(_) => {
                is_clear && is_new && files.member != Member::Etcd
            }
            Decision::Start => {
                is_clear && !is_new && files.startup_check == Some(StartupCheck::Start)
            }
            Decision::Repair { .. } => is_clear && !is_new,
            Decision::Force => is_clear && files.has_store() && !files.had_force_flag,
            Decision::TakeOver { .. } => {
                !files.has_store() || files.is_restored_by_etcd == Some(true)
            }
            Decision::Prepare(Step::Discard) => is_clear && files.is_unused == Some(true),
            Decision::Prepare(Step::SetDataAside) => files.holder.is_none() && flags.etcd.is_some(),
            Decision::Prepare(Step::FinishSwitch) => files.holder.is_none() && files.is_switching,
            Decision::Prepare(Step::ForgetFenced) => is_free && is_new && flags.joins,
            Decision::Prepare(Step::RecordFenced(_)) => is_clear && !files.has_store(),
            Decision::Read(Part::Term) => files.is_unused.is_none(),
            Decision::Read(Part::Data) => files.startup_check.is_none(),
            Decision::Read(Part::EtcdLog) => files.etcd_log.is_none(),
            Decision::Read(Part::EtcdDatabase) => files.is_restored_by_etcd.is_none(),
            Decision::Wait(PeerQuestion::ListedNodes) => answers.is_cluster_running.is_none(),
            Decision::Wait(PeerQuestion::ClusterToJoin) => answers.cluster.is_none(),
            Decision::Wait(PeerQuestion::MembersWithData) => answers.member_with_data.is_none(),
            Decision::Refuse(_) => true,
        };
        assert!(is_right, "{:?}: {case:#?}", case.decide());
    }
}

/// `doctor` knows no flags. If it finds no obstacle, only the configuration can be one.
#[test]
fn a_store_that_passes_without_flags_passes_with_either_launcher() {
    let doctor = Flags { etcd: Some(EtcdFlags::default()), ..Flags::default() };
    let mut passed = 0;
    for mut case in (0..20_000).map(drawn).filter(|case| case.files.has_store()) {
        let predicted = decide(&case.files, &doctor, &Answers::default());
        if case.files.startup_check.is_none() || predicted.obstacle(&case.files).is_some() {
            continue;
        }
        case.flags.node = Case::of(&[]).flags.node;
        case.flags.etcd.iter_mut().for_each(|etcd| etcd.forces = false);
        assert_eq!(case.decide(), predicted, "{case:#?}");
        passed += 1;
    }
    assert!(passed > 100, "{passed}");
}
