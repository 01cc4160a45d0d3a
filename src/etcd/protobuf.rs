//! Decodes protobuf requests in bounded memory. The two bytes of an empty operation become several
//! hundred, so the elements of a long request are counted first.

use std::any::TypeId;

use bytes::Bytes;
use prost::Message;

use crate::errors::{Code, Error};
use crate::messages::TxnRequest;

/// The most elements in a request, unless `limits.txn_ops` needs more.
pub const USUAL_ELEMENTS: usize = 1 << 16;

/// The most elements in a request. A transaction with three full lists has five times `txn_ops`
/// elements.
#[must_use]
pub fn most_elements(txn_ops: u64) -> usize {
    usize::try_from(txn_ops.saturating_mul(6)).unwrap_or(usize::MAX).max(USUAL_ELEMENTS)
}

/// Only a transaction has lists of messages below its own fields.
#[derive(Clone, Copy)]
enum Shape {
    Flat,
    Transaction,
    Operation,
}

/// Decodes a request that has at most `most` fields, counting the lists of its transactions.
///
/// # Errors
/// `InvalidArgument`, with the cause.
pub fn decode<T: Message + Default + 'static>(request: Bytes, most: usize) -> Result<T, Error> {
    if request.len() > most {
        let is_transaction = TypeId::of::<T>() == TypeId::of::<TxnRequest>();
        count_fields(
            if is_transaction { Shape::Transaction } else { Shape::Flat },
            &request,
            most,
        )?;
    }
    T::decode(request).map_err(|error| Error::new(Code::InvalidArgument, error.to_string()))
}

/// The most elements that [`decode`] makes of this transaction.
#[must_use]
pub fn elements_of_txn(request: &[u8], most: usize) -> usize {
    count_fields(Shape::Transaction, request, most).unwrap_or(request.len().min(most))
}

fn count_fields(outermost: Shape, request: &[u8], most: usize) -> Result<usize, Error> {
    let malformed = || Error::new(Code::InvalidArgument, "failed to decode Protobuf message");
    let excess = match outermost {
        Shape::Flat => Error::REQUEST_TOO_LARGE,
        Shape::Transaction | Shape::Operation => Error::TOO_MANY_OPS,
    };
    let mut messages = vec![(outermost, request)];
    let mut count = 0;
    while let Some((shape, mut rest)) = messages.pop() {
        while !rest.is_empty() {
            let (number, content) = next_field(&mut rest).ok_or_else(malformed)?;
            match (shape, number) {
                (Shape::Transaction, 2 | 3) => messages.push((Shape::Operation, content)),
                (Shape::Operation, 4) => messages.push((Shape::Transaction, content)),
                _ => {}
            }
            count += 1;
            if count > most {
                return Err(excess);
            }
        }
    }
    Ok(count)
}

/// Takes one field from `input`. Returns its number and its bytes.
fn next_field<'a>(input: &mut &'a [u8]) -> Option<(usize, &'a [u8])> {
    let key = prost::decode_length_delimiter(&mut *input).ok()?;
    let length = match key & 7 {
        0 => input.iter().position(|byte| *byte < 0x80)? + 1,
        1 => 8,
        2 => prost::decode_length_delimiter(&mut *input).ok()?,
        5 => 4,
        _ => return None,
    };
    Some((key >> 3, input.split_off(..length)?))
}
