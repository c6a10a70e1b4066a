//! `CLIENT` subcommands that act on the clients of other nodes.

use super::*;

async fn id_of(client: &mut Connection) -> String {
    client.call("CLIENT ID").await[1..].to_owned()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_client_id_names_the_same_client_through_every_node() {
    let group = Group::unsharded().await;
    for node in 0..3 {
        let (mut target, mut client) = (group.connect(1).await, group.connect(node).await);
        let id = id_of(&mut target).await;
        target.write("BLPOP jobs 0").await;
        group.connect(0).await.until_blocked(1).await;
        assert_eq!(client.call(format!("CLIENT UNBLOCK {id}")).await, ":1");
        assert_eq!(target.read().await, "*-1");
        group.connect(0).await.until_blocked(0).await;
        if node != 1 {
            let redirected = client.call(format!("CLIENT TRACKING ON REDIRECT {id}")).await;
            assert!(redirected.ends_with("does not exist"), "{redirected}");
            let queued = client.pipeline(format!("MULTI; CLIENT KILL ID {id}; EXEC")).await;
            assert!(queued[1].contains("connected to another node"), "{queued:?}");
        }
        let kill = format!("CLIENT KILL ID {id}");
        assert_eq!(client.pipeline(format!("SET k 1; {kill}; GET k")).await, ["+OK", ":1", "$1 1"]);
        assert_eq!(target.try_read().await, None);
        assert_eq!(client.call(kill).await, ":0");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_forwarded_transaction_does_not_act_on_the_clients_of_the_leader() {
    let group = Group::unsharded().await;
    let (mut client, mut bystander) = (group.connect(2).await, group.connect(0).await);
    for command in ["CLIENT LIST", "CLIENT ID", "CLIENT GETNAME", "CLIENT INFO"] {
        let reply = client.pipeline(format!("MULTI; SET k 1; {command}; EXEC")).await.pop().unwrap();
        assert!(reply.ends_with("in a transaction that is forwarded to another node"), "{command}: {reply}");
    }
    let reply = client.pipeline("MULTI; SET k 1; CLIENT KILL TYPE normal; EXEC").await.pop().unwrap();
    assert!(reply.starts_with("-EXECABORT"), "{reply}");
    bystander.check(&[("GET k", "$-1")]).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_filter_of_a_kill_reaches_every_node() {
    let group = Group::unsharded().await;
    for filter in
        ["USER default", "TYPE normal", "NAME app", "IP 127.0.0.1", "DB 0", "NOT-NAME x", "SKIPME no"]
    {
        let (mut operator, mut victims) = (group.connect(1).await, Vec::new());
        for node in 0..3 {
            victims.push(group.connect(node).await);
            victims[node as usize].check(&[("CLIENT SETNAME app", "+OK")]).await;
        }
        let killed = operator.call(format!("CLIENT KILL {filter}")).await;
        assert!(killed[1..].parse::<usize>().is_ok_and(|count| count >= 3), "{filter}: {killed}");
        victims.extend((filter == "SKIPME no").then_some(operator));
        for mut victim in victims {
            assert_eq!(victim.try_read().await, None, "{filter}");
        }
    }
    for form in ["CLIENT KILL", "CLIENT KILL ADDR"] {
        let (mut operator, mut victim) = (group.connect(1).await, group.connect(2).await);
        let info = victim.call("CLIENT INFO").await;
        let address = info.split(' ').find_map(|field| field.strip_prefix("addr=")).unwrap();
        assert!(["+OK", ":1"].contains(&&*operator.call(format!("{form} {address}")).await));
        assert_eq!(victim.try_read().await, None);
        operator.check(&[("CLIENT KILL 127.0.0.1:1", "-ERR No such client")]).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_pause_through_one_node_holds_the_writes_through_the_others() {
    let group = Group::unsharded().await;
    let (mut operator, mut other) = (group.connect(2).await, group.connect(1).await);
    for (pause, pausing) in [("CLIENT PAUSE 600000 WRITE", 1), ("MULTI; CLIENT PAUSE 600000 WRITE; EXEC", 0)]
    {
        assert!(operator.pipeline(pause).await.pop().unwrap().ends_with("+OK"));
        let mut writer = group.connect(1).await;
        writer.write("SET k 1").await;
        until("the write is held", || group.node(pausing).state.pause.held_clients() == 1).await;
        other.check(&[("GET k", "$-1"), ("CLIENT UNPAUSE", "+OK")]).await;
        assert_eq!(writer.read().await, "+OK");
        operator.check(&[("DEL k", ":1")]).await;
    }
}
