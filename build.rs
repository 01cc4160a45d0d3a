//! Compiles jemalloc's settings into the binary, because `cargo install` does not read
//! `.cargo/config.toml`. jemalloc reads them from a C symbol, which safe Rust cannot define.

fn main() {
    println!("cargo::rerun-if-changed=src/cli/malloc_conf.c");
    #[cfg(feature = "jemalloc")]
    if std::env::var_os("CARGO_CFG_UNIX").is_some() {
        for object in cc::Build::new().file("src/cli/malloc_conf.c").compile_intermediates() {
            println!("cargo::rustc-link-arg-bins={}", object.display());
        }
    }
}
