//! Tests of who takes part in the jobs of a host program.

use std::net::TcpStream;

use essaim::swarm::{Config, Swarm, SwarmName, parse_listen};
use essaim_test_support::{World, free_address, guest};

#[tokio::test(flavor = "multi_thread")]
async fn a_host_program_meets_strangers_only_if_it_is_public() {
    let world = World::new("company");
    let address = free_address();
    let config = || Config {
        home: Some(world.dir.path().join("host")),
        swarm: SwarmName::default(),
        listen: parse_listen(&address).unwrap(),
        mdns: false,
        cpus: 1,
        ..Config::default()
    };
    let alone = Swarm::join(config()).await.unwrap();
    let program = alone.program(guest("slow")).await.unwrap();
    let outputs: Vec<String> = alone.map(&program, ["here"]).await.unwrap();
    assert_eq!(outputs, ["here\n"]);
    assert!(TcpStream::connect(&address).is_err(), "the port is open");
    alone.shutdown().await;

    let named = Config { swarm: world.swarm().parse().unwrap(), ..config() };
    let with_peer = Config { peers: vec!["127.0.0.1:9".parse().unwrap()], ..config() };
    for refused in [named.clone(), with_peer] {
        let error = Swarm::join(refused).await.unwrap_err();
        assert!(error.hint().contains("`Config::public`"), "{error}");
    }
    let home = Some(world.dir.path().join("public"));
    let public = Swarm::join(Config { public: true, home, ..named }).await.unwrap();
    TcpStream::connect(&address).unwrap();
    public.shutdown().await;
}
