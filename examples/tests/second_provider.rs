//! A program that uses rustls itself, with its default provider, and Quorate with TLS beside it.

use quorate_client::Client;
use quorate_node::{Config, Node};

#[tokio::main]
async fn main() -> Result<(), Box<dyn std::error::Error>> {
    let node = Node::start(Config::load("config.toml")?).await?;
    node.ready().await?;
    // This panics if two providers are compiled in.
    drop(rustls::ClientConfig::builder());

    let builder = Client::builder().endpoint(format!("https://{}", node.address()));
    let client = builder.ca("certs/ca.pem").connect().await?;
    println!("{}", client.store().increment("visits", 1).await?);
    Ok(client.close().await?)
}
