//! Writes log lines out through bounded queues. Each destination has its own thread, so a blocked pipe or a full disk
//! delays neither the caller nor the other destinations.

use std::fs::File;
use std::io;
use std::io::Write;
use std::os::fd::AsFd;
use std::sync::Arc;
use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::Relaxed;
use std::time::{Duration, Instant};

use bytes::Bytes;
use crossbeam_channel::{Receiver, RecvTimeoutError, Sender};
use hypercache_config::{Log, LogFormat};
use hypercache_system::{allocator, background};

use crate::emitter::Emitter;
use crate::events::telemetry::{TelemetryDegraded, TelemetryRecovered};
use crate::export::ExportQueue;
use crate::files::{StreamFile, Written};
use crate::line::{LineContext, Stream};
use crate::own::{Loss, OwnMeters, Sink};
use crate::text::{TextFormat, is_for_people};

/// The capacity of each queue in chunks.
const CHUNKS_MAX: usize = 8192;
/// The capacity of each queue in bytes.
pub(super) const BYTES_MAX: usize = 16 << 20;
/// How often the file thread checks whether its files were moved.
const CHECK_EVERY: Duration = Duration::from_secs(1);
/// A thread sleeps this long after it has emptied its queue, because waking it costs more than writing a line.
const GATHERING: Duration = Duration::from_millis(2);

/// Whole lines of one stream.
struct Chunk {
    stream: Stream,
    lines: u64,
    bytes: Bytes,
}

enum Message {
    Chunk(Chunk),
    /// The thread drops the sender when it has written the chunks before it.
    Flush(Sender<()>),
}

/// The sending side of one queue.
struct Queue {
    sink: Sink,
    sender: Sender<Message>,
    waiting: Arc<AtomicUsize>,
}

/// Distributes lines to the queues.
pub(super) struct LogWriter {
    queues: Vec<Queue>,
    own: Arc<OwnMeters>,
}

impl LogWriter {
    /// Starts the threads. `console` replaces standard output.
    pub(super) fn start(
        log: &Log,
        console: Option<Box<dyn Write + Send>>,
        otlp: Option<Arc<ExportQueue>>,
        context: &Arc<LineContext>,
        own: &Arc<OwnMeters>,
        emitter: &Arc<Emitter>,
    ) -> io::Result<Arc<Self>> {
        let mut queues = Vec::new();
        if log.files {
            let files = Stream::ALL.map(|stream| StreamFile::new(stream, log.clone(), context.clone()));
            queues.push(spawn("hc-log-files", Sink::File, files, own, emitter)?);
        }
        if log.stdout {
            let out = match console {
                Some(out) => out,
                // Write to the descriptor directly, because `Stdout` has a process-wide lock.
                None => Box::new(File::from(io::stdout().as_fd().try_clone_to_owned()?)),
            };
            let on_terminal = is_for_people(log);
            let text = (on_terminal || log.format == LogFormat::Text).then(|| TextFormat::new(on_terminal));
            queues.push(spawn("hc-log-stdout", Sink::Stdout, ConsoleOutput { out, text }, own, emitter)?);
        }
        if let Some(queue) = otlp {
            queues.insert(0, spawn("hc-log-otlp", Sink::Otlp, queue, own, emitter)?);
        }
        Ok(Arc::new(Self { queues, own: own.clone() }))
    }

    /// Queues whole lines without blocking. Lines that do not fit are dropped and counted.
    pub(super) fn write(&self, stream: Stream, lines: u64, bytes: Bytes) {
        for queue in &self.queues {
            if queue.sink == Sink::Stdout && stream == Stream::Command {
                continue;
            }
            let length = bytes.len();
            let waiting = queue.waiting.fetch_add(length, Relaxed);
            let chunk = Message::Chunk(Chunk { stream, lines, bytes: bytes.clone() });
            let is_full = waiting + length > BYTES_MAX || queue.sender.len() >= CHUNKS_MAX;
            if is_full || queue.sender.try_send(chunk).is_err() {
                queue.waiting.fetch_sub(length, Relaxed);
                self.own.lines_dropped(stream, queue.sink, Loss::QueueFull, lines);
            }
        }
    }

    /// The bytes in the fullest queue.
    pub(super) fn waiting(&self) -> usize {
        self.queues.iter().map(|queue| queue.waiting.load(Relaxed)).max().unwrap_or(0)
    }

    /// Waits until all queued lines are written, or until the deadline.
    pub(super) fn flush(&self, until: Instant) {
        let (done, all_done) = crossbeam_channel::bounded(0);
        for queue in &self.queues {
            queue.sender.send(Message::Flush(done.clone())).ok();
        }
        drop(done);
        all_done.recv_deadline(until).ok();
    }
}

/// A destination for lines.
trait Output: Send + 'static {
    fn write(&mut self, stream: Stream, bytes: &[u8]) -> Written;
    fn idle(&mut self) {}
}

impl Output for [StreamFile; 3] {
    fn write(&mut self, stream: Stream, bytes: &[u8]) -> Written {
        self[stream as usize].write(bytes)
    }

    fn idle(&mut self) {
        self.iter_mut().for_each(StreamFile::check);
    }
}

struct ConsoleOutput {
    out: Box<dyn Write + Send>,
    text: Option<TextFormat>,
}

impl Output for ConsoleOutput {
    fn idle(&mut self) {
        if let Some(text) = &mut self.text {
            // The next line reports a failure.
            self.out.write_all(text.summaries(Instant::now()).as_bytes()).ok();
        }
    }

    fn write(&mut self, _stream: Stream, bytes: &[u8]) -> Written {
        let text = self.text.as_mut().map(|text| text.convert(bytes, Instant::now()));
        match self
            .out
            .write_all(text.as_ref().map_or(bytes, String::as_bytes))
            .and_then(|()| self.out.flush())
        {
            Ok(()) => Written::default(),
            Err(error) => {
                let lost = memchr::memchr_iter(b'\n', bytes).count() as u64;
                Written { lost, opened: 0, error: Some(error) }
            }
        }
    }
}

impl Output for Arc<ExportQueue> {
    fn write(&mut self, _stream: Stream, bytes: &[u8]) -> Written {
        let mut start = 0;
        for end in memchr::memchr_iter(b'\n', bytes) {
            self.push_line(&bytes[start..end]);
            start = end + 1;
        }
        Written::default()
    }
}

fn spawn(
    name: &str,
    sink: Sink,
    mut output: impl Output,
    own: &Arc<OwnMeters>,
    emitter: &Arc<Emitter>,
) -> io::Result<Queue> {
    // `LogWriter::write` enforces the limits. A bounded channel would make its whole capacity resident.
    let (sender, receiver) = crossbeam_channel::unbounded();
    let waiting = Arc::new(AtomicUsize::new(0));
    let mut thread = Thread {
        sink,
        waiting: waiting.clone(),
        own: own.clone(),
        emitter: emitter.clone(),
        failing: false,
        lost: 0,
    };
    std::thread::Builder::new().name(name.to_owned()).spawn(move || thread.run(&receiver, &mut output))?;
    Ok(Queue { sink, sender, waiting })
}

struct Thread {
    sink: Sink,
    waiting: Arc<AtomicUsize>,
    own: Arc<OwnMeters>,
    emitter: Arc<Emitter>,
    failing: bool,
    lost: u64,
}

impl Thread {
    fn run(&mut self, receiver: &Receiver<Message>, output: &mut impl Output) {
        allocator::disable_thread_cache();
        let mut checked = Instant::now();
        loop {
            match background::receive(receiver, CHECK_EVERY) {
                Ok(Message::Chunk(chunk)) => {
                    self.write(&chunk, output);
                    if receiver.is_empty() {
                        std::thread::sleep(GATHERING);
                    }
                }
                Ok(Message::Flush(done)) => drop(done),
                Err(RecvTimeoutError::Timeout) => {}
                Err(RecvTimeoutError::Disconnected) => return,
            }
            if checked.elapsed() >= CHECK_EVERY {
                output.idle();
                checked = Instant::now();
            }
        }
    }

    fn write(&mut self, chunk: &Chunk, output: &mut impl Output) {
        let written = output.write(chunk.stream, &chunk.bytes);
        self.waiting.fetch_sub(chunk.bytes.len(), Relaxed);
        self.own.lines(chunk.stream, "INFO", written.opened, 0);
        if written.lost > 0 {
            self.lost += written.lost.min(chunk.lines);
            self.own.lines_dropped(chunk.stream, self.sink, Loss::IoError, written.lost);
            if let Some(error) = written.error
                && !self.failing
            {
                self.failing = true;
                let message = error.to_string();
                self.emitter.emit(&TelemetryDegraded { sink: self.sink.label(), message: &message });
            }
        } else if self.failing {
            self.failing = false;
            self.emitter.emit(&TelemetryRecovered { sink: self.sink.label(), lost: self.lost });
            self.lost = 0;
        }
    }
}
