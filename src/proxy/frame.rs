//! The parts of websocket framing (RFC 6455 §5.2) that a proxy needs: splitting a stream into
//! frames, reading a payload, and building a frame.

use std::fmt::Write;
use std::io::Cursor;

use bytes::{BufMut, Bytes, BytesMut};
use quorate_core::wire::peer::{decode_messages, encode_message};
use quorate_raft::Message;
use tokio_tungstenite::tungstenite::protocol::frame::FrameHeader;
use tokio_tungstenite::tungstenite::protocol::frame::coding::{Data, OpCode};

/// A whole frame.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Frame {
    /// The frame's raw bytes.
    pub bytes: Bytes,
    /// Where the payload begins.
    header: usize,
    mask: Option<[u8; 4]>,
    is_data: bool,
}

impl Frame {
    /// Removes the first frame from a buffer, if the frame is complete. After an invalid header it
    /// takes all bytes, for the receiver to refuse.
    pub fn take(buffer: &mut BytesMut) -> Option<Self> {
        let mut cursor = Cursor::new(&buffer[..]);
        let Ok(parsed) = FrameHeader::parse(&mut cursor) else {
            let bytes = buffer.split().freeze();
            return Some(Self { bytes, header: 0, mask: None, is_data: false });
        };
        let (FrameHeader { opcode, mask, .. }, length) = parsed?;
        let header = usize::try_from(cursor.position()).ok()?;
        let end = usize::try_from(length).ok()?.checked_add(header)?;
        let is_whole = buffer.len() >= end;
        is_whole.then(|| {
            let bytes = buffer.split_to(end).freeze();
            Self { bytes, header, mask, is_data: matches!(opcode, OpCode::Data(_)) }
        })
    }

    /// Removes the first TLS record from a buffer (RFC 8446 §5.1). The proxy cannot read it. The
    /// endpoints close the connection if a record is lost, changed or reordered.
    pub fn take_record(buffer: &mut BytesMut) -> Option<Self> {
        let header = 5;
        let end = header + usize::from(u16::from_be_bytes(*buffer.get(3..)?.first_chunk()?));
        let is_whole = buffer.len() >= end;
        is_whole.then(|| {
            let bytes = buffer.split_to(end).freeze();
            Self { bytes, header, mask: None, is_data: true }
        })
    }

    /// Builds a frame that holds one binary message.
    ///
    /// # Panics
    /// Never: writing into memory cannot fail.
    #[must_use]
    pub fn binary(payload: &[u8], mask: Option<[u8; 4]>) -> Self {
        let mut out = BytesMut::with_capacity(payload.len() + 14);
        FrameHeader { opcode: OpCode::Data(Data::Binary), mask, ..FrameHeader::default() }
            .format(payload.len() as u64, &mut (&mut out).writer())
            .expect("writes into memory cannot fail");
        let header = out.len();
        out.extend_from_slice(&masked_with(payload, mask));
        Self { bytes: out.freeze(), header, mask, is_data: true }
    }

    /// Whether this is a data frame rather than a control frame.
    #[must_use]
    pub fn is_data(&self) -> bool {
        self.is_data
    }

    /// The unmasked payload.
    #[must_use]
    pub fn payload(&self) -> Vec<u8> {
        masked_with(self.bytes.get(self.header..).unwrap_or_default(), self.mask)
    }

    /// A copy of the frame with one payload bit flipped. An empty frame is unchanged.
    #[must_use]
    pub fn corrupted(&self, draw: u64) -> Self {
        let mut bytes = BytesMut::from(self.bytes.as_ref());
        let bits = (bytes.len() - self.header) as u64 * 8;
        if let Some(bit) = draw.checked_rem(bits)
            && let Ok(place) = usize::try_from(bit / 8)
            && let Some(byte) = bytes.get_mut(self.header + place)
        {
            *byte ^= 1 << (bit % 8);
        }
        Self { bytes: bytes.freeze(), ..*self }
    }

    /// The Raft messages in the frame, or `None` if it holds something else.
    #[must_use]
    pub fn messages(&self) -> Option<Vec<Message>> {
        let messages = self.is_data().then(|| decode_messages(&self.payload()).ok())??;
        (!messages.is_empty()).then_some(messages)
    }

    /// Builds a frame for one message, with this frame's mask.
    #[must_use]
    pub fn of_message(&self, message: &Message) -> Self {
        let mut payload = BytesMut::new();
        encode_message(&mut payload, message);
        Self::binary(&payload, self.mask)
    }
}

/// A message's name as in the Raft paper, such as `RequestVote` or `AppendEntries`.
#[must_use]
pub fn kind(message: &Message) -> String {
    name_of(message)
}

/// The step of a `Shortcut` message, such as `Stored` or `Offer`.
pub(crate) fn shortcut(message: &Message) -> Option<String> {
    let Message::Shortcut { step, .. } = message else { return None };
    Some(name_of(step))
}

fn name_of(variant: &impl std::fmt::Debug) -> String {
    let mut name = Name(String::new());
    // The name is the first word of what `Debug` prints; the writer stops the formatting after it.
    let _ = write!(name, "{variant:?}");
    name.0
}

struct Name(String);

impl Write for Name {
    fn write_str(&mut self, text: &str) -> std::fmt::Result {
        let word = text.split(|c: char| !c.is_alphanumeric()).next().unwrap_or_default();
        self.0.push_str(word);
        if word.len() == text.len() { Ok(()) } else { Err(std::fmt::Error) }
    }
}

fn masked_with(payload: &[u8], mask: Option<[u8; 4]>) -> Vec<u8> {
    let mut bytes = payload.to_vec();
    let Some(mask) = mask else { return bytes };
    // Mask 16 bytes at a time. In an unoptimized build, masking a large frame byte by byte would
    // stall all links.
    let wide = u128::from(u32::from_le_bytes(mask)) * (u128::MAX / u128::from(u32::MAX));
    let (chunks, rest) = bytes.as_chunks_mut::<16>();
    for chunk in chunks {
        *chunk = (u128::from_le_bytes(*chunk) ^ wide).to_le_bytes();
    }
    rest.iter_mut().zip(mask.iter().cycle()).for_each(|(byte, mask)| *byte ^= mask);
    bytes
}

#[cfg(test)]
mod tests {
    use super::*;
    use quorate_protocol::types::Term;

    #[test]
    fn frames_of_every_length_come_back_also_when_they_arrive_byte_by_byte() {
        for length in [0, 1, 125, 126, 127, 65_535, 65_536, 70_000] {
            for mask in [None, Some([1, 2, 3, 254])] {
                let payload: Vec<u8> = (0u8..251).cycle().take(length).collect();
                let frame = Frame::binary(&payload, mask);
                let mut buffer = BytesMut::new();
                for (place, byte) in frame.bytes.iter().enumerate() {
                    assert_eq!(Frame::take(&mut buffer), None, "whole after {place} bytes");
                    buffer.put_u8(*byte);
                }
                buffer.put_u8(0x82);
                let taken = Frame::take(&mut buffer).unwrap();
                assert_eq!((taken.payload(), buffer.len()), (payload, 1));
                assert_eq!(taken, frame);
            }
        }
    }

    #[test]
    fn bytes_with_an_invalid_header_are_passed_on_unchanged() {
        let mut buffer = BytesMut::from(&b"\x83\x05ab"[..]);
        assert_eq!(Frame::take(&mut buffer).unwrap().bytes, b"\x83\x05ab"[..]);
        assert!(buffer.is_empty());
    }

    #[test]
    fn a_corrupted_frame_differs_in_one_bit_of_its_payload() {
        let frame = Frame::binary(b"abcdef", Some([7; 4]));
        for draw in 0..48 {
            let other = frame.corrupted(draw);
            let pairs = frame.payload().into_iter().zip(other.payload());
            assert_eq!(pairs.map(|(a, b)| (a ^ b).count_ones()).sum::<u32>(), 1);
            assert_eq!(frame.bytes[..6], other.bytes[..6]);
        }
    }

    #[test]
    fn messages_are_known_by_the_papers_names() {
        let reply = Message::RequestVoteReply { term: Term(4), granted: true };
        assert_eq!(kind(&reply), "RequestVoteReply");
        let frame = Frame::binary(b"", None).of_message(&reply);
        assert_eq!(frame.messages(), Some(vec![reply]));
        assert_eq!(Frame::binary(b"no message", None).messages(), None);
    }
}
