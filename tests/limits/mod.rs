//! Nodes under more load than they allow: queues, connections and memory.

mod answers;
mod appends;
mod client_memory;
mod many_clients;
mod overload;
