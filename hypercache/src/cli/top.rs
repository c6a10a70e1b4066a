//! `hypercache top`: a cluster or a node in the terminal. It asks the HTTP API for the same as the console, with the rights of whoever looks.

mod asking;
mod costs;
mod page;
mod readings;
mod view;

use std::io::IsTerminal as _;
use std::process::ExitCode;
use std::sync::mpsc;
use std::sync::mpsc::Receiver;
use std::sync::mpsc::Sender;
use std::thread;
use std::time::Duration;

use clap::Args;
use ratatui::DefaultTerminal;
use ratatui::crossterm::event;
use ratatui::crossterm::event::Event;
use ratatui::crossterm::event::KeyCode;
use ratatui::crossterm::event::KeyEvent;
use ratatui::crossterm::event::KeyModifiers;

use crate::cli::cluster::Connection;
use crate::cli::positive_duration;
use crate::cli::top::asking::News;
use crate::cli::top::asking::Order;
use crate::cli::top::asking::ask_again;
use crate::cli::top::view::FIRST_STORE;
use crate::cli::top::view::View;

/// For the help of the command.
pub const EXAMPLES: &str = "Examples:
  hypercache top
  hypercache top --url http://node-2:9080 --password-file /run/secrets/hypercache
  hypercache top --node node-2               show one node instead of the whole cluster
  hypercache top --once                      print one page as text, for scripts

Keys: q quit, p pause, s change the sort column, n/N cycle through the cluster and its nodes,
h rank hot keys by accesses or by bytes, t show the next store's hot keys.

Exit status: 0 on success, 1 if there is no terminal or if a node does not respond to --once.
The page is still printed if only some nodes are missing.";

/// Time between two looks at the keyboard.
const BLINK: Duration = Duration::from_millis(100);

/// What to watch, and how.
#[derive(Debug, Clone, Args)]
pub struct TopArgs {
    /// Whom to ask
    #[command(flatten)]
    connection: Connection,
    /// Show only this node instead of the whole cluster
    #[arg(long, value_name = "NAME")]
    node: Option<String>,
    /// Refresh interval; with --once, the measurement period
    #[arg(long, value_name = "DURATION", default_value = "1s", value_parser = positive_duration)]
    interval: Duration,
    /// Print one page as text and exit
    #[arg(long)]
    once: bool,
}

/// Does it.
pub fn top(args: &TopArgs) -> ExitCode {
    let done = if args.once {
        once(args)
    } else if std::io::stdout().is_terminal() && std::io::stdin().is_terminal() {
        watch(args)
    } else {
        Err("top needs a terminal; use --once to print one page as text".to_owned())
    };
    match done {
        Ok(()) => ExitCode::SUCCESS,
        Err(reason) => {
            eprintln!("{reason}");
            ExitCode::FAILURE
        }
    }
}

impl TopArgs {
    fn first_order(&self) -> Order {
        Order {
            connection: self.connection.clone(),
            node: self.node.clone(),
            store: FIRST_STORE.to_owned(),
            hot_by: "count",
            paused: false,
        }
    }
}

/// Prints what happens between two readings.
fn once(args: &TopArgs) -> Result<(), String> {
    let order = args.first_order();
    let mut view = View::default();
    view.take(order.stats());
    if view.failure.is_none() {
        thread::sleep(args.interval);
        view.take(order.stats());
    }
    if let Some(reason) = view.failure {
        return Err(reason);
    }
    order.rest(|news| {
        view.take(news);
        true
    });
    print!("{}", page::as_text(&view));
    let missing = view.missing();
    if missing.is_empty() { Ok(()) } else { Err(missing.join("\n")) }
}

/// Draws until somebody has seen enough.
fn watch(args: &TopArgs) -> Result<(), String> {
    let (orders, ordered) = mpsc::channel();
    let (news, told) = mpsc::channel();
    let (order, interval) = (args.first_order(), args.interval);
    let asked = order.clone();
    // It ends with the process: an answer that does not come is not waited for.
    thread::spawn(move || ask_again(asked, interval, &ordered, &news));
    let mut terminal =
        ratatui::try_init().map_err(|error| format!("cannot initialize the terminal: {error}"))?;
    let drawn = Screen::new(order, orders, told).run(&mut terminal);
    ratatui::restore();
    drawn.map_err(|error| format!("terminal error: {error}"))
}

struct Screen {
    order: Order,
    view: View,
    orders: Sender<Order>,
    told: Receiver<News>,
}

impl Screen {
    fn new(order: Order, orders: Sender<Order>, told: Receiver<News>) -> Self {
        Self { order, view: View::default(), orders, told }
    }

    fn run(mut self, terminal: &mut DefaultTerminal) -> std::io::Result<()> {
        loop {
            terminal.draw(|frame| page::draw(&self.view, frame.area(), frame.buffer_mut()))?;
            if event::poll(BLINK)?
                && let Event::Key(key) = event::read()?
                && key.is_press()
                && self.press(key)
            {
                return Ok(());
            }
            while let Ok(news) = self.told.try_recv() {
                self.view.take(news);
            }
        }
    }

    /// Does what a key stands for; whether that is the end.
    fn press(&mut self, key: KeyEvent) -> bool {
        match key.code {
            KeyCode::Char('c') if key.modifiers.contains(KeyModifiers::CONTROL) => return true,
            KeyCode::Char('q') | KeyCode::Esc => return true,
            KeyCode::Char('s') => {
                self.view.sort = self.view.sort.next();
                return false;
            }
            KeyCode::Char('p' | ' ') => self.order.paused = !self.order.paused,
            KeyCode::Char('h') => {
                self.order.hot_by = if self.order.hot_by == "count" { "bytes" } else { "count" }
            }
            KeyCode::Char('t') => self.next_store(),
            KeyCode::Char('n') | KeyCode::Tab => self.go(1),
            KeyCode::Char('N') | KeyCode::BackTab => self.go(self.view.members.len()),
            _ => return false,
        }
        (self.view.paused, self.view.hot_by) = (self.order.paused, self.order.hot_by);
        self.view.store.clone_from(&self.order.store);
        // Whoever asks has gone only when the process ends.
        self.orders.send(self.order.clone()).ok();
        false
    }

    fn next_store(&mut self) {
        let Some(stats) = self.view.readings.last() else { return };
        let names: Vec<&String> = stats.stores.iter().map(|store| &store.name).collect();
        let now = names.iter().position(|name| **name == self.order.store);
        if let Some(next) = names.get(now.map_or(0, |now| (now + 1) % names.len())) {
            self.order.store.clone_from(next);
        }
    }

    /// Advances the node filter. Position 0 is the whole cluster.
    fn go(&mut self, places: usize) {
        let members = self.view.members.clone();
        if members.is_empty() {
            return;
        }
        let now = members.iter().position(|member| Some(&member.name) == self.order.node.as_ref());
        let next = (now.map_or(0, |index| index + 1) + places) % (members.len() + 1);
        self.order.node = next.checked_sub(1).map(|index| members[index].name.clone());
        self.view = View { sort: self.view.sort, members, ..View::default() };
    }
}

#[cfg(test)]
mod tests {
    use super::view::tests::busy;
    use super::*;

    fn screen() -> (Screen, Receiver<Order>) {
        let line = ["top", "--once"];
        let args = <TopArgs as Args>::augment_args(clap::Command::new("top")).get_matches_from(line);
        let args = <TopArgs as clap::FromArgMatches>::from_arg_matches(&args).unwrap();
        let (orders, ordered) = mpsc::channel();
        let mut screen = Screen::new(args.first_order(), orders, mpsc::channel().1);
        screen.view = busy();
        (screen, ordered)
    }

    #[test]
    fn keys_change_what_is_asked_and_shown() {
        let (mut screen, ordered) = screen();
        let mut press = |letter| screen.press(KeyEvent::new(KeyCode::Char(letter), KeyModifiers::NONE));
        assert!(!press('p') && ordered.recv().unwrap().paused);
        assert!(!press('p') && !ordered.recv().unwrap().paused);
        assert!(!press('h') && ordered.recv().unwrap().hot_by == "bytes");
        assert!(!press('s') && !press('x') && ordered.try_recv().is_err(), "nothing new is asked for");
        for (key, node) in [('n', Some("node-1")), ('n', Some("node-2")), ('n', None), ('N', Some("node-2"))]
        {
            assert!(!press(key));
            assert_eq!(ordered.recv().unwrap().node.as_deref(), node);
        }
        assert!(press('q'));
        let control_c = KeyEvent::new(KeyCode::Char('c'), KeyModifiers::CONTROL);
        assert!(screen.press(control_c));
    }
}
