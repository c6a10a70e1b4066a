//! `ACL GETUSER` and `ACL LOG`.

use hypercache_command::args::integer;
use hypercache_command::{Flow, ReplyError};
use hypercache_resp::{Args, ReplyWriter};
use hypercache_security::acl::Selector;

use crate::handler::ok;
use crate::{Context, Outcome};

/// The default count of `ACL LOG`.
const LOG_COUNT_DEFAULT: usize = 10;

pub(super) fn get_user(cx: &mut Context<'_>, args: Args<'_>, reply: &mut ReplyWriter) -> Outcome {
    let Some(user) = cx.node.authenticator.users.find(&args[2]) else {
        reply.null();
        return Ok(Flow::Continue);
    };
    let account = &user.account;
    let (root, others) = account.selectors().split_first().expect("the first selector is never removed");
    reply.map(3 + field_count(root));
    let flags = account.flags();
    reply.field("flags").set(flags.len());
    flags.iter().for_each(|flag| reply.bulk(flag));
    reply.field("passwords").strings(account.hashes());
    describe(root, reply);
    reply.field("selectors").array(others.len());
    for selector in others {
        reply.map(field_count(selector));
        describe(selector, reply);
    }
    Ok(Flow::Continue)
}

/// The number of fields that [`describe`] writes. Redis has no `databases` field, so it appears only if the selector
/// restricts stores.
fn field_count(selector: &Selector) -> usize {
    3 + usize::from(selector.stores_text().is_some())
}

fn describe(selector: &Selector, reply: &mut ReplyWriter) {
    reply.field("commands").bulk(selector.commands_text());
    reply.field("keys").bulk(selector.keys_text());
    reply.field("channels").bulk(selector.channels_text());
    if let Some(stores) = selector.stores_text() {
        reply.field("databases").bulk(stores);
    }
}

pub(super) fn log(cx: &mut Context<'_>, args: Args<'_>, reply: &mut ReplyWriter) -> Outcome {
    if args.len() > 3 {
        return Err(ReplyError::misused_subcommand(args));
    }
    let log = &cx.node.authenticator.log;
    let count = match args.get(2) {
        None => LOG_COUNT_DEFAULT,
        Some(word) if word.eq_ignore_ascii_case(b"RESET") => {
            log.clear();
            return ok(reply);
        }
        Some(number) => usize::try_from(integer(number)?).unwrap_or(0),
    };
    let entries = log.newest(count);
    reply.array(entries.len());
    for entry in entries {
        let age = std::time::Duration::from_millis(cx.session.now().saturating_sub(entry.updated_ms));
        reply.map(10);
        reply.field("count").number(entry.count);
        reply.field("reason").bulk(entry.reason.word());
        reply.field("context").bulk(entry.scene.word());
        reply.field("object").bulk(&entry.object);
        reply.field("username").bulk(&entry.user);
        reply.field("age-seconds").double(age.as_secs_f64());
        reply.field("client-info").bulk(&entry.client);
        reply.field("entry-id").number(entry.id);
        reply.field("timestamp-created").number(entry.created_ms);
        reply.field("timestamp-last-updated").number(entry.updated_ms);
    }
    Ok(Flow::Continue)
}
