//! Tests of pairing two machines by a short code, over real connections.

use super::*;
use crate::SwarmName;
use crate::pairing::{Code, Offer, PairError, take};

/// Offers a code on loopback, and returns the offer with its address.
async fn offer(listen: &str) -> (Offer, PeerAddr) {
    let offer = Offer::new(&[listen.parse().unwrap()], false).await.unwrap();
    let address = offer.addresses()[0].to_string().parse().unwrap();
    (offer, address)
}

fn lab() -> SwarmName {
    "lab".parse::<SwarmName>().unwrap().with_new_key()
}

#[tokio::test]
async fn the_right_code_hands_the_key_over() {
    let folder = tempfile::tempdir().unwrap();
    let [here, there] = ["here", "there"].map(|name| folder.path().join(name));
    for listen in ["/ip4/127.0.0.1/tcp/0", "/ip4/127.0.0.1/udp/0/quic-v1"] {
        let (offer, address) = offer(listen).await;
        let code = offer.code().clone();
        let lab = lab();
        let peers = [address];
        let (given, taken) = tokio::join!(offer.give(&lab, &here), take(&code, &peers, &there));
        given.unwrap();
        assert_eq!(taken.unwrap(), lab);
        assert_eq!([&here, &there].map(|file| SwarmName::read(file)), [Ok(lab.clone()), Ok(lab)]);
    }
}

#[tokio::test]
async fn both_ends_refuse_another_protocol_number_with_its_version() {
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("key");
    let (offer, address) = offer("/ip4/127.0.0.1/tcp/0").await;
    let code = offer.code().clone();
    let swarm = SwarmName::of_pairing(code.number());
    let other = Config { swarm, peers: vec![address], ..config() };
    let (other, _events) = crate::start_as(2, other, crate::KeyFolder::default()).await.unwrap();
    let given = offer.give(&lab(), &file).await.unwrap_err();
    let peers = [other.addresses()[0].to_string().parse().unwrap()];
    let taken = take(&code, &peers, &file).await.unwrap_err();
    for error in [given, taken] {
        assert!(
            matches!(&error, PairError::OtherVersion(it) if it.protocol() == Some(2)),
            "{error}"
        );
    }
    assert!(!file.exists());
}

#[tokio::test]
async fn the_giver_has_the_key_if_the_taker_does_not_confirm_it() {
    let folder = tempfile::tempdir().unwrap();
    let here = folder.path().join("here");
    let (offer, address) = offer("/ip4/127.0.0.1/tcp/0").await;
    let code = offer.code().clone();
    let lab = lab();
    let peers = [address];
    // The taker cannot replace a folder by its key file.
    let (given, taken) = tokio::join!(offer.give(&lab, &here), take(&code, &peers, folder.path()));
    assert!(matches!(taken, Err(PairError::Unsaved { .. })), "{taken:?}");
    assert!(matches!(given, Err(PairError::Unconfirmed)), "{given:?}");
    // Another pairing uses this key.
    assert_eq!(SwarmName::read(&here), Ok(lab));
}

#[tokio::test]
async fn a_wrong_code_is_the_only_guess() {
    let (offer, address) = offer("/ip4/127.0.0.1/tcp/0").await;
    let right = offer.code().clone();
    let lab = lab();
    // The number is public, so an attacker knows it.
    let number = right.to_string().split('-').next().unwrap().to_owned();
    let guesses = ["guitar-sunset", "sunset-guitar"]
        .map(|words| format!("{number}-{words}").parse::<Code>().unwrap());
    let wrong = guesses.iter().find(|guess| **guess != right).unwrap();
    let peers = [address];
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("key");
    let (given, taken) = tokio::join!(offer.give(&lab, &file), take(wrong, &peers, &file));
    assert!(matches!(given, Err(PairError::WrongCode)), "{given:?}");
    assert!(matches!(taken, Err(PairError::WrongCode)), "{taken:?}");
    // Now even the right code is useless.
    let second = take(&right, &peers, &file).await;
    assert!(matches!(second, Err(PairError::NotFound { .. })), "{second:?}");
    assert!(!file.exists(), "a key was saved");
}

#[tokio::test]
async fn a_code_with_another_number_does_not_count_as_a_guess() {
    let (offer, address) = offer("/ip4/127.0.0.1/tcp/0").await;
    let right = offer.code().clone();
    let lab = lab();
    let others = ["1-guitar-sunset", "2-guitar-sunset"].map(|code| code.parse::<Code>().unwrap());
    let other = others.iter().find(|code| code.number() != right.number()).unwrap();
    let peers = [address];
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("key");
    let takes = async {
        let refused = take(other, &peers, &file).await;
        assert!(matches!(refused, Err(PairError::NotFound { .. })), "{refused:?}");
        take(&right, &peers, &file).await
    };
    let (given, taken) = tokio::join!(offer.give(&lab, &file), takes);
    given.unwrap();
    assert_eq!(taken.unwrap(), lab);
}
