//! Writer whose bytes go to another thread.

use std::io::{self, ErrorKind, Write};

use bytes::Bytes;

/// Writer that passes each piece to a function. The function returns false if the reader has gone.
pub struct PieceWriter<F>(pub F);

impl<F: FnMut(Bytes) -> bool> Write for PieceWriter<F> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let is_sent = (self.0)(Bytes::copy_from_slice(bytes));
        if is_sent { Ok(bytes.len()) } else { Err(ErrorKind::BrokenPipe.into()) }
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
