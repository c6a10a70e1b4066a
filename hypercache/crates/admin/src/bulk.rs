//! `BULK`: background jobs that delete keys or set their TTL by pattern.

use hypercache_cluster::survey::{Missing, write_missing};
use hypercache_command::Flow;
use hypercache_command::error::LOADING;
use hypercache_command::spec::{Flags, Group, Spec, StoreAccess};
use hypercache_resp::{Args, ReplyWriter};

use crate::bulk_jobs::status::Lookup;
use crate::bulk_jobs::{Job, Request, status};
use crate::{Context, Handler, Outcome, survey};

/// Without `WRITE`, so that `+@write` does not grant the commands.
const FLAGS: Flags = Flags::ADMIN.and(Flags::NOSCRIPT).and(Flags::NO_MULTI);

pub const COMMANDS: &[Spec] = &[Spec::container("BULK", Group::Server, BULK).container_doc(
    "7.2.0",
    "A container for background jobs that change keys by pattern. A HyperCache extension.",
)];

const fn job(name: &'static str, arity: i16) -> Spec {
    const START: &Handler = &Handler::new(start);
    Spec::node(name, arity, START).with(FLAGS.and(Flags::HTTP)).stores(StoreAccess::Selected)
}

const BULK: &[Spec] = &[
    Spec::node("CANCEL", 3, &Handler::new(cancel)).with(FLAGS).stores(StoreAccess::None).doc(
        "7.2.0",
        "Stops a job and returns its status. Changes are not undone.",
        "id",
        "O(1)",
    ),
    job("DELETE", -4).doc(
        "7.2.0",
        "Starts a job that deletes the keys that match a pattern, and returns its id.",
        "MATCH pattern [DRYRUN] [RATE keys-per-second]",
        "O(1); the job is O(N) where N is the number of keys in the store",
    ),
    job("EXPIRE", -5).doc(
        "7.2.0",
        "Starts a job that sets the TTL of the keys that match a pattern, and returns its id.",
        "seconds MATCH pattern [NX] [DRYRUN] [RATE keys-per-second]",
        "O(1); the job is O(N) where N is the number of keys in the store",
    ),
    Spec::help("7.2.0"),
    Spec::node("LIST", 2, &Handler::new(list)).with(FLAGS).stores(StoreAccess::None).doc(
        "7.2.0",
        "Returns the running and recent jobs of all nodes, the newest first.",
        "",
        "O(N) where N is the number of jobs",
    ),
    Spec::node("STATUS", 3, &Handler::new(status)).with(FLAGS).stores(StoreAccess::None).doc(
        "7.2.0",
        "Returns the state and the progress of a job.",
        "id",
        "O(1)",
    ),
];

fn start(cx: &mut Context<'_>, args: Args<'_>, reply: &mut ReplyWriter) -> Outcome {
    let request = Request::parse(args)?;
    if cx.node.durability.loading.is_active() {
        return Err(LOADING);
    }
    if cx.session.routing.outbox.is_some() {
        // The job must see the forwarded writes that precede it in the pipeline.
        return Ok(Flow::Hold);
    }
    reply.bulk(cx.node.bulk_jobs.start(request, cx.session)?);
    Ok(Flow::Continue)
}

fn status(cx: &mut Context<'_>, args: Args<'_>, reply: &mut ReplyWriter) -> Outcome {
    let lookup = Lookup::one(cx.session.user.as_ref(), &args[2]);
    one(cx, lookup, reply)
}

fn cancel(cx: &mut Context<'_>, args: Args<'_>, reply: &mut ReplyWriter) -> Outcome {
    let lookup = Lookup::cancel(cx.session.user.as_ref(), &args[2]);
    one(cx, lookup, reply)
}

fn one(cx: &mut Context<'_>, lookup: Lookup, reply: &mut ReplyWriter) -> Outcome {
    survey::run_parked(cx, (lookup.clone(), &cx.node.bulk_jobs), None, reply, move |survey, reply| {
        write(&lookup.job(&survey)?, &survey.missing, reply);
        Ok(())
    })
}

fn list(cx: &mut Context<'_>, _: Args<'_>, reply: &mut ReplyWriter) -> Outcome {
    let lookup = Lookup::all(cx.session.user.as_ref());
    survey::run_parked(cx, (lookup, &cx.node.bulk_jobs), None, reply, |survey, reply| {
        let jobs = status::merge(&survey);
        reply.map(1 + usize::from(!survey.missing.is_empty()));
        reply.field("jobs").array(jobs.len());
        jobs.iter().for_each(|job| write(job, &[], reply));
        write_missing(&survey.missing, reply);
        Ok(())
    })
}

fn write(job: &Job, missing: &[Missing], reply: &mut ReplyWriter) {
    let (Request { action, pattern, dry_run, rate, documents }, (scanned, total)) =
        (&job.request, job.totals());
    reply.map(20 + usize::from(documents.is_some()) + usize::from(!missing.is_empty()));
    reply.field("id").bulk(&job.id);
    reply.field("state").bulk(job.state.word());
    reply.field("store").bulk(&job.store);
    reply.field("action").bulk(action.word());
    reply.field("match").bulk(pattern);
    reply.field("seconds").optional(action.seconds(), ReplyWriter::number);
    reply.field("nx").boolean(action.is_nx());
    reply.field("dry-run").boolean(*dry_run);
    reply.field("rate").optional(*rate, ReplyWriter::number);
    reply.field("scanned").optional(scanned, ReplyWriter::number);
    reply.field("total").optional(total, ReplyWriter::number);
    reply.field("matched").number(job.progress.matched);
    reply.field("changed").number(job.progress.changed);
    reply.field("matched-bytes").number(job.progress.matched_bytes);
    reply.field("started").number(job.started);
    reply.field("ended").optional(job.ended, ReplyWriter::number);
    reply.field("user").bulk(&job.user);
    reply.field("node").bulk(&job.node);
    reply.field("waiting").optional(job.waiting.as_deref(), ReplyWriter::bulk);
    reply.field("error").optional(job.error.as_deref(), ReplyWriter::bulk);
    if let Some(documents) = documents {
        reply.field("index").bulk(&documents.index);
    }
    write_missing(missing, reply);
}
