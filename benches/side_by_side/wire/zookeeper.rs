//! ZooKeeper's protocol, as defined by `zookeeper.jute` and `ZooDefs.OpCode` in its sources: frames
//! of big-endian fields.

use std::io;
use std::time::Duration;

use tokio::io::AsyncReadExt as _;

use super::{Ask, Line, Speaks, refused, value};

const CREATE: i32 = 1;
const GET_DATA: i32 = 4;
const SET_DATA: i32 = 5;
const SYNC: i32 = 9;

pub(crate) struct ZooKeeper {
    value: Vec<u8>,
}

impl Default for ZooKeeper {
    fn default() -> Self {
        Self { value: value() }
    }
}

fn frame(out: &mut Vec<u8>, fill: impl FnOnce(&mut Vec<u8>)) {
    let begin = out.len();
    out.extend([0; 4]);
    fill(out);
    let length = u32::try_from(out.len() - begin - 4).expect("a short frame");
    out[begin..begin + 4].copy_from_slice(&length.to_be_bytes());
}

fn int(out: &mut Vec<u8>, number: i32) {
    out.extend(number.to_be_bytes());
}

fn buffer(out: &mut Vec<u8>, bytes: &[u8]) {
    int(out, i32::try_from(bytes.len()).expect("a short field"));
    out.extend(bytes);
}

fn number(bytes: &[u8], at: usize) -> i32 {
    bytes
        .get(at..at + 4)
        .map_or(-1, |four| i32::from_be_bytes([four[0], four[1], four[2], four[3]]))
}

async fn answer(line: &mut Line) -> io::Result<Vec<u8>> {
    let length = line.input.read_u32().await?;
    line.bytes(length as usize).await
}

impl Speaks for ZooKeeper {
    async fn hello(&mut self, line: &mut Line) -> io::Result<()> {
        frame(&mut line.out, |out| {
            // The protocol version, the last seen ID (none), the session timeout in ms, and a new
            // session.
            int(out, 0);
            out.extend([0; 8]);
            int(out, 30_000);
            out.extend([0; 8]);
            buffer(out, &[0; 16]);
        });
        line.flush().await?;
        let timeout = number(&answer(line).await?, 4);
        if timeout > 0 { Ok(()) } else { Err(refused("no session")) }
    }

    /// A linearizable get is `sync` followed by `getData`. The last message of each request has an
    /// odd id (`xid`).
    fn ask(&mut self, line: &mut Line, what: Ask, place: usize, key: u64) {
        let path = format!("/{key:07}");
        let xid = i32::try_from(2 * place + 1).expect("few are under way");
        let begin = |out: &mut Vec<u8>, xid, kind| {
            int(out, xid);
            int(out, kind);
            buffer(out, path.as_bytes());
        };
        match what {
            Ask::Create => frame(&mut line.out, |out| {
                begin(out, xid, CREATE);
                buffer(out, &self.value);
                // One entry in the list of rights: everybody may do everything. No flags.
                int(out, 1);
                int(out, 31);
                buffer(out, b"world");
                buffer(out, b"anyone");
                int(out, 0);
            }),
            Ask::Put => frame(&mut line.out, |out| {
                begin(out, xid, SET_DATA);
                buffer(out, &self.value);
                int(out, -1);
            }),
            Ask::Page => unreachable!("pages are measured only over gRPC"),
            Ask::Get => {
                frame(&mut line.out, |out| begin(out, xid - 1, SYNC));
                frame(&mut line.out, |out| {
                    begin(out, xid, GET_DATA);
                    out.push(0);
                });
            }
        }
    }

    async fn hear(&mut self, line: &mut Line) -> io::Result<Option<usize>> {
        let answer = answer(line).await?;
        let xid = number(&answer, 0);
        let error = number(&answer, 12);
        if error != 0 {
            return Err(refused(format!("ZooKeeper answers {error}")));
        }
        Ok(usize::try_from(xid).ok().filter(|xid| xid % 2 == 1).map(|xid| xid / 2))
    }
}

impl ZooKeeper {
    /// Waits for a leader that accepts sessions, and returns the position of its address.
    pub(crate) async fn leader(addresses: &[String]) -> io::Result<usize> {
        for _ in 0..300 {
            for (position, address) in addresses.iter().enumerate() {
                let Ok(mut line) = Line::to(address).await else { continue };
                line.out.extend(b"srvr");
                line.flush().await?;
                let mut said = String::new();
                // The server closes the connection after its answer.
                let leads = line.input.read_to_string(&mut said).await.is_ok()
                    && said.contains("Mode: leader");
                let Ok(mut line) = Line::to(address).await else { continue };
                if leads && Self::default().hello(&mut line).await.is_ok() {
                    return Ok(position);
                }
            }
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
        Err(refused("nobody leads"))
    }
}
