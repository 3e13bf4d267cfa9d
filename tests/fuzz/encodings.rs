//! Test that the encoding of messages changes only together with the protocol number. The samples are
//! the seeds of the fuzz targets.

use essaim_jobs::{BlobId, PROTOCOL, encode};

use super::seeds;

/// Protocol number, and the beginning of the hash of the samples with that number.
const RECORDED: (u16, &str) = (11, "70238d82a23dbe77");

/// Fuzz targets whose seeds are encoded by the product, and travel between nodes.
const SENT: [&str; 13] = [
    "message",
    "direct",
    "announcement",
    "page",
    "archive",
    "tree",
    "handover",
    "advert",
    "removal",
    "exchange_message",
    "view_inquiry",
    "view_answer",
    "view_changes",
];

#[test]
fn messages_change_only_with_the_protocol_number() {
    let hash = BlobId::of(&encode(&SENT.map(seeds::of))).to_string();
    assert_eq!(
        (PROTOCOL, &hash[..16]),
        RECORDED,
        "if a message has changed, raise PROTOCOL; then, or if only a seed has changed, record the new pair"
    );
}
