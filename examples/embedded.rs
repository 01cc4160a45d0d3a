//! Three copies of this program share one replicated store. One copy is killed, and nothing is
//! lost.

use quorate_node::{Config, Node};
use tokio::process::Command;

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    if let [_, file, id] = &std::env::args().collect::<Vec<_>>()[..] {
        let node = Node::start(Config::load(file)?.node(id.parse()?)).await?;
        return Err(node.ended().await.into());
    }
    let dir = tempfile::tempdir()?;
    let file = dir.path().join("config.toml");
    std::fs::write(&file, on_free_ports(include_str!("embedded.toml")))?;
    let program = std::env::current_exe()?;
    let copy = |id| Command::new(&program).arg(&file).arg(id).kill_on_drop(true).spawn();
    let mut copies = [copy("2")?, copy("3")?];
    let node = Node::start(Config::load(&file)?.node(1)).await?;
    node.ready_within(std::time::Duration::from_secs(30)).await?;
    let client = node.client().await?;
    for count in 1..=1_000 {
        assert_eq!(client.store().increment("count", 1).await?, count);
        if count == 500 {
            let leader = client.status().await?.leader.map(|leader| leader.id.0);
            copies[usize::from(leader == Some(3))].kill().await?; // the leader, if not this copy
        }
    }
    println!("one of three copies was killed, and 1,000 increments counted exactly 1,000");
    Ok(())
}

/// Lets the example run beside other clusters on this machine.
fn on_free_ports(config: &str) -> String {
    let free = || quorate_harness::free_addresses(1).concat();
    let moved = |part: &str| if part.starts_with("127.0.0.1:") { free() } else { part.to_owned() };
    config.split('"').map(moved).collect::<Vec<_>>().join("\"")
}
