//! The handwritten parsers, each with valid samples. The tests and the fuzzer both call
//! [`Target::feed`].

mod backups;
pub(crate) mod etcd_files;
mod network;
pub(crate) mod parts;
mod states;
mod texts;

use peak_alloc::PeakAlloc;

#[global_allocator]
static ALLOCATOR: PeakAlloc = PeakAlloc;

/// A parser's verdict. The error is its reason for a refusal.
pub(crate) type Verdict = Result<(), String>;

type Repair = fn(&[u8]) -> Vec<u8>;

/// One parser.
pub(crate) struct Target {
    pub(crate) name: &'static str,
    /// Inputs that the parser accepts after their repair.
    pub(crate) samples: fn() -> Vec<Vec<u8>>,
    /// Corrects the checksums of an input, if the format has any.
    pub(crate) repair: Option<Repair>,
    /// Reads an input as the product does.
    pub(crate) parse: fn(&[u8]) -> Verdict,
    /// The memory that any input may take.
    pub(crate) fixed_kib: usize,
    /// The memory that each byte of input may add. A growing list counts three times, because the
    /// allocator holds both its old and its new buffer.
    pub(crate) bytes_per_byte: usize,
}

pub(crate) static TARGETS: [Target; 13] = [
    network::GRPC_FRAMING,
    network::GRPC_AUTHORITY,
    network::REQUEST_HEADS,
    network::JSON_STREAM,
    network::ETCD_JSON,
    network::ETCD_PROTOBUF,
    etcd_files::LOG,
    etcd_files::BOLT,
    backups::BACKUP,
    backups::ARCHIVE_LOG,
    backups::ARCHIVE,
    texts::IMPORT,
    texts::TXN,
];

impl Target {
    pub(crate) fn named(name: &str) -> &'static Self {
        TARGETS.iter().find(|it| it.name == name).expect("a parser has that name")
    }

    /// Repairs the input's checksums and parses it. No other thread may allocate meanwhile.
    ///
    /// # Panics
    /// If the parser does, or takes too much memory.
    pub(crate) fn feed(&self, input: &[u8]) -> Verdict {
        let input = self.repair.map_or_else(|| input.to_vec(), |repair| repair(input));
        let before = ALLOCATOR.current_usage();
        ALLOCATOR.reset_peak_usage();
        let verdict = (self.parse)(&input);
        let taken = ALLOCATOR.peak_usage().saturating_sub(before);
        let most = (self.fixed_kib << 10) + self.bytes_per_byte * input.len();
        assert!(taken <= most, "{}: {} bytes took {taken}, not {most}", self.name, input.len());
        verdict
    }
}

/// The bytes of several samples.
fn samples_of<T: AsRef<[u8]>>(all: impl IntoIterator<Item = T>) -> Vec<Vec<u8>> {
    all.into_iter().map(|sample| sample.as_ref().to_vec()).collect()
}
