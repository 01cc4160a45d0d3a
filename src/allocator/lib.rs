//! Internal to Quorate: chooses the binary's memory allocator.
//!
//! Every allocation passes through code that is compiled in the crate that makes this choice. So it
//! is not made in the command line, which `cargo install` does not optimize.

#[cfg(all(unix, feature = "jemalloc"))]
#[global_allocator]
static ALLOCATOR: tikv_jemallocator::Jemalloc = tikv_jemallocator::Jemalloc;

/// glibc does not reuse memory that one thread has allocated and another has freed, so the quota
/// would not keep a node within its limit.
#[cfg(not(all(unix, feature = "jemalloc")))]
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;
