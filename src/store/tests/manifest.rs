//! A manifest for tests, also for those of `essaim-node`.

use essaim_jobs::manifest::VERSION;
use essaim_jobs::{AuthorId, BlobRef, JobOptions, Manifest, Role};

pub fn manifest(chunks: u32, pages: Vec<BlobRef>, author: AuthorId, nonce: u64) -> Manifest {
    Manifest {
        version: VERSION,
        name: "test".to_owned().try_into().unwrap(),
        program: BlobRef::of(b"program"),
        role: Role::Map,
        argv: Vec::new(),
        values: 0,
        invoke: None,
        env: Vec::new(),
        data: Vec::new(),
        out_files: Vec::new(),
        chunks,
        first_chunk: 0,
        pages,
        options: JobOptions { retries: 3, keep_seconds: 0, ..JobOptions::default() },
        author,
        swarm: [0; 32],
        created_ms: 0,
        nonce,
    }
}
