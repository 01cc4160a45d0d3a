//! What the sockets of clients and peers have in common: TLS, websockets, limits on memory and time,
//! and keepalive.

pub mod keepalive;
pub mod kernel_buffers;
pub mod pace;
pub mod tls;
pub mod websocket;
