//! The native protocol and HTTP, and the rules that all protocols share.

mod addresses;
mod gateway;
mod http;
mod malformed_frames;
mod via_followers;
mod websockets;
