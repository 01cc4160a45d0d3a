//! A TCP relay that delays all data by a fixed time, to put the nodes of any store far apart.

use std::io::{self, Read, Write};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::sync::mpsc;
use std::thread;
use std::time::{Duration, Instant};

/// Returns an address that leads to `target` with the given round trip. The relay has its own
/// threads, because the benchmark blocks while a load runs, and lasts as long as the program.
pub(crate) fn relay_to(target: &str, round_trip: Duration) -> io::Result<String> {
    let listener = TcpListener::bind("127.0.0.1:0")?;
    let address = listener.local_addr()?.to_string();
    let target = target.to_owned();
    thread::spawn(move || {
        for near in listener.incoming().flatten() {
            // A node that is not up yet is dialled again by its peers.
            drop(join(&near, &target, round_trip / 2));
        }
    });
    Ok(address)
}

fn join(near: &TcpStream, target: &str, delay: Duration) -> io::Result<()> {
    let far = TcpStream::connect(target)?;
    for (from, to) in [(near, &far), (&far, near)] {
        to.set_nodelay(true)?;
        copy_delayed(from.try_clone()?, to.try_clone()?, delay);
    }
    Ok(())
}

fn copy_delayed(mut from: TcpStream, mut to: TcpStream, delay: Duration) {
    let (sender, in_flight) = mpsc::channel::<(Instant, Vec<u8>)>();
    thread::spawn(move || {
        let mut buffer = vec![0; 1 << 16];
        while let Ok(length @ 1..) = from.read(&mut buffer) {
            drop(sender.send((Instant::now() + delay, buffer[..length].to_vec())));
        }
    });
    thread::spawn(move || {
        for (due, data) in in_flight {
            thread::sleep(due.saturating_duration_since(Instant::now()));
            if to.write_all(&data).is_err() {
                break;
            }
        }
        drop(to.shutdown(Shutdown::Both));
    });
}
