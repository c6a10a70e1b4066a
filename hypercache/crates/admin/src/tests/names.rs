use std::collections::BTreeMap;

use hypercache_command::names::*;
use hypercache_command::table::table;
use hypercache_resp::OwnedArgs;
use proptest::prelude::*;
use proptest::test_runner::RngSeed;

fn resolved(names: &Names, line: &str) -> &'static str {
    &names.resolve(OwnedArgs::new(line.split(' ')).view()).name
}

#[test]
fn subcommands_follow_their_container() {
    let (mut names, long) = (Names::default(), "b840fc02d524045429941cc15f59e41cb7be6c52");
    names.rename("config", long).unwrap();
    assert_eq!(resolved(&names, &format!("{} get a", long.to_uppercase())), "CONFIG|GET");
    assert_eq!(resolved(&names, &format!("{long} what")), "CONFIG");
    assert_eq!(resolved(&names, "config get a"), "_OTHER");
    assert_eq!(names.find(format!("{long}|set").as_bytes()).unwrap().name, "CONFIG|SET");
    assert!(names.find(b"config|set").is_none() && names.find(b"client|what").is_none());
    assert!(names.hides(table().find(b"config|set").unwrap()));
    assert_eq!(names.rename("client|list", ""), Err(RenameError::NoSuchCommand));
    assert_eq!(names.rename("_OTHER", ""), Err(RenameError::NoSuchCommand));
}

#[test]
fn a_limit_keeps_the_renames_of_the_allowed_commands() {
    let mut names = Names::default();
    [("INFO", "i"), ("GET", "g"), ("ACL", "")].iter().for_each(|(from, to)| names.rename(from, to).unwrap());
    let limited = names.clone().limited_to(hypercache_command::spec::Flags::SENTINEL);
    assert_eq!(["i", "ping"].map(|it| resolved(&limited, it)), ["INFO", "PING"]);
    assert_eq!(["g", "info", "acl", "set"].map(|it| resolved(&limited, it)), ["_OTHER"; 4]);
    assert_eq!(limited.enabled().count(), 13);
    assert_eq!(resolved(&names, "g"), "GET");
}

proptest! {
    #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(66), ..ProptestConfig::default() })]

    /// Redis moves the entry of a dictionary.
    #[test]
    fn renames_agree_with_a_dictionary(steps in prop::collection::vec((0..6_usize, 0..7_usize), 0..10)) {
        const WORDS: [&str; 7] = ["get", "set", "del", "a", "b", "c", ""];
        let mut model = BTreeMap::from([("get", "GET"), ("set", "SET"), ("del", "DEL")]);
        let mut names = Names::default();
        for (from, to) in steps.into_iter().map(|(from, to)| (WORDS[from], WORDS[to])) {
            let expected = match model.get(from).copied() {
                None => Err(RenameError::NoSuchCommand),
                Some(_) if to != from && model.contains_key(to) => Err(RenameError::NameExists),
                Some(command) => {
                    model.remove(from);
                    model.extend((!to.is_empty()).then_some((to, command)));
                    Ok(())
                }
            };
            prop_assert_eq!(names.rename(from, &to.to_uppercase()), expected);
        }
        for word in WORDS {
            let args = OwnedArgs::new([word, "k"]);
            let command = names.resolve(args.view());
            prop_assert_eq!(&*command.name, model.get(word).copied().unwrap_or("_OTHER"));
            let own = with_own_name(command, args.view()).unwrap_or(args);
            prop_assert!(command.id == 0 || table().resolve(own.view()).id == command.id);
        }
        prop_assert_eq!(names.enabled().count(), table().top_level().count() - 3 + model.len());
    }
}
