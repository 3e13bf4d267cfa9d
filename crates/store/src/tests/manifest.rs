//! A manifest for tests.

use essaim_jobs::{AuthorId, BlobRef, Description, JobOptions, Manifest};

pub fn manifest(chunks: u32, pages: Vec<BlobRef>, author: AuthorId, nonce: u64) -> Manifest {
    let options = JobOptions { retries: 3, keep_seconds: Some(0), ..JobOptions::default() };
    let job = Description { name: "test".into(), options, ..Description::default() };
    Manifest { chunks, pages, author, nonce, ..Manifest::new(job, BlobRef::of(b"program")) }
}
