"""What can befall the nodes of a cluster, and what clients are promised meanwhile."""

import contextlib
import itertools
import pathlib
import random
import signal
import subprocess
import time

SCRIPTS = pathlib.Path(__file__).resolve().parents[1]
# Seconds for what an operator waits for.
PATIENCE = 60


class Trouble:
    """Brings a fault over a cluster for `seconds`, and takes it away again. `chance` draws the nodes that it strikes; `disks` are theirs."""

    def __init__(self, cluster, disks, chance, seconds):
        self.cluster, self.disks, self.chance, self.seconds = cluster, disks, chance, seconds
        self.nodes = cluster.nodes

    def victim(self):
        """The index of a random node. The leader of an unsharded store is the most likely, because its failure matters most."""
        index, leader = self.chance.randrange(len(self.nodes)), self.cluster.unsharded_leader()
        return self.nodes.index(leader) if self.chance.random() < 0.5 and leader in self.nodes else index

    def pause(self):
        time.sleep(self.seconds)

    def ends(self, *nodes):
        for node in nodes:
            node.kill()
        self.pause()
        for node in nodes:
            node.start()

    def killed(self):
        """a node is killed and starts again"""
        self.ends(self.nodes[self.victim()])

    def head_killed(self):
        """the node is killed that leads what all agree on"""
        self.ends(self.cluster.head())

    def all_killed(self):
        """all nodes are killed at the same time"""
        self.ends(*self.nodes)

    def frozen(self):
        """a node stands still and goes on"""
        node = self.nodes[self.victim()]
        node.signal(signal.SIGSTOP)
        self.pause()
        node.signal(signal.SIGCONT)

    def power_lost(self):
        """the machine of a node stops at once, and starts again: what was not synced is lost"""
        self.lose_power(self.victim())

    def all_power_lost(self):
        """the same with all at the same time"""
        self.lose_power(*range(len(self.nodes)))

    def lose_power(self, *struck):
        for index in struck:
            self.nodes[index].kill()
        for index in struck:
            self.disks[index].lose_power()
        self.pause()
        for index in struck:
            self.disks[index].start()
            self.nodes[index].start()

    def drained(self):
        """a node hands over all that it has, and takes its share again"""
        node = self.nodes[self.victim()]
        self.tell(node, "leave")
        self.tell(node, "join")

    def drained_killed(self):
        """a node is killed while it hands over what it has, and goes on with that"""
        node = self.nodes[self.victim()]
        self.tell(node, "drain")
        time.sleep(self.chance.random())
        self.ends(node)
        self.cluster.wait_until_whole()
        self.tell(node, "leave")
        self.tell(node, "join")

    def grown(self):
        """another node comes, takes its share, hands it over and goes"""
        with self.cluster.guest() as node:
            self.cluster.wait_until_whole()
            self.tell(node, "rebalance")
            self.pause()
            self.tell(node, "leave")
        end = time.monotonic() + PATIENCE
        while node.name in self.cluster.there():
            if time.monotonic() > end:
                raise TimeoutError(f"{node.name} has exited but is not reported as down")
            time.sleep(0.05)
        self.tell(node, "remove")

    def tell(self, node, word):
        """What an operator says of a node, to another one, until it is done."""
        other = next(other for other in self.nodes if other is not node)
        name = [node.name] if word != "rebalance" else []
        command = [node.binary, "cluster", word, *name, f"--url={other.door}"]
        told = subprocess.run(command, capture_output=True, text=True, check=False, timeout=PATIENCE)
        if told.returncode != 0:
            raise RuntimeError(f"hypercache cluster {word} {node.name}: {told.stdout}{told.stderr}")

    def in_turn(self):
        """`scripts/rolling-restart.sh` restarts all nodes"""
        nodes = [f"{node.door}=kill {node.process.pid}" for node in self.nodes]
        script = subprocess.Popen([SCRIPTS / "rolling-restart.sh", "--limit", "60", *nodes], stdout=subprocess.DEVNULL)
        while script.poll() is None:
            for node in self.nodes:
                # As whoever looks after services would do it.
                if node.process.poll() is not None:
                    if node.process.returncode != 0:
                        raise RuntimeError(f"{node.name} exited with status {node.process.returncode}")
                    node.start()
            time.sleep(0.01)
        if script.returncode != 0:
            raise RuntimeError("the rolling restart failed")

    def parted(self, pairs):
        try:
            for sender, receiver in pairs:
                self.cluster.network.cut(sender, receiver)
            self.pause()
        finally:
            self.cluster.network.heal()

    def others(self):
        """The index of a node, and those of all others."""
        one = self.victim()
        return one, [index for index in range(len(self.nodes)) if index != one]

    def alone(self):
        """a node reaches no other one, and none reaches it; clients do"""
        one, others = self.others()
        self.parted([pair for other in others for pair in ((one, other), (other, one))])

    def mute(self):
        """no node hears one that hears them all"""
        one, others = self.others()
        self.parted([(one, other) for other in others])

    def deaf(self):
        """a node hears no other one, and they hear it"""
        one, others = self.others()
        self.parted([(other, one) for other in others])

    def pair_apart(self):
        """two nodes do not reach each other, and the others reach both"""
        one, other = self.chance.sample(range(len(self.nodes)), 2)
        self.parted([(one, other), (other, one)])

    def halves(self):
        """fewer than half of the nodes are on one side, the others on the other"""
        few = set(self.chance.sample(range(len(self.nodes)), (len(self.nodes) - 1) // 2))
        self.parted([pair for pair in itertools.permutations(range(len(self.nodes)), 2) if (pair[0] in few) != (pair[1] in few)])

    def all_apart(self):
        """no node reaches any other one"""
        self.parted(itertools.permutations(range(len(self.nodes)), 2))

    def slow(self):
        """what a node sends to others arrives 100 ms later"""
        self.hampered(0.1, 0)

    def lossy(self):
        """of all that a node sends to others one packet in ten is lost"""
        self.hampered(0, 0.1)

    def hampered(self, delay, loss):
        try:
            self.cluster.network.slow_down(self.victim(), delay, loss)
            self.pause()
        finally:
            self.cluster.network.heal()

    def full_disk(self):
        """the disk of a node is full, and has room again"""
        ballast = self.nodes[-1].folder / "data/ballast"
        end = time.monotonic() + self.seconds
        with open(ballast, "wb", buffering=0) as file:
            # What the node has removed meanwhile is taken, too.
            while time.monotonic() < end:
                with contextlib.suppress(OSError):
                    while file.write(bytes(1 << 16)):
                        pass
                time.sleep(0.01)
        ballast.unlink()


# Faults that leave no copy, or no majority, from which others could go on; or where a node is there and cannot write.
NO_ONE_LEFT = ("all_killed", "all_power_lost", "all_apart", "full_disk")
NEEDS_NETWORK = ("alone", "mute", "deaf", "pair_apart", "halves", "all_apart", "slow", "lossy")
FAULTS = (
    "killed", "head_killed", "frozen", "alone", "mute", "deaf", "pair_apart", "halves", "all_apart", "slow", "lossy", "full_disk",
    "power_lost", "drained", "drained_killed", "grown", "in_turn", "all_killed", "all_power_lost",
)


def leaves_nobody(name, copies, nodes):
    """Whether a fault leaves keys that nobody could answer for who has them, so that they have to wait for its end."""
    left = copies - (nodes - 1) // 2
    # Of two copies one will do, of more most.
    has_too_few = left < 1 or copies > 2 and 2 * left <= copies
    return copies == 1 or name in NO_ONE_LEFT or name == "halves" and has_too_few


def possible(network, disks, copies, fsync):
    """Faults that can be made here, and after which nothing that was acknowledged may be missing."""
    lacking = set() if network.can_part else set(NEEDS_NETWORK)
    if not disks or not all(disk.is_small for disk in disks):
        lacking.add("full_disk")
    can_lose_power = bool(disks) and all(disk.can_lose_power for disk in disks)
    if not can_lose_power or fsync != "always":
        lacking.add("all_power_lost")
    if not can_lose_power or fsync != "always" and copies == 1:
        lacking.add("power_lost")
    if copies >= network.nodes:
        # Nobody is left who could take what a node hands over.
        lacking.update(("drained", "drained_killed"))
    if network.nodes < 4:
        # With three nodes that is what `alone` does.
        lacking.add("halves")
    return [name for name in FAULTS if name not in lacking]


def deal(faults, network, disks, kinds, seed):
    """Assigns each fault to one kind of cluster, with replicas if possible, and `killed` to every kind."""
    dealt = {kind: [] for kind in kinds}
    for name in seeded(seed).sample(FAULTS, len(FAULTS)):
        able = [kind for kind in kinds if name in possible(network, disks, *kind)]
        able.sort(key=lambda kind: (kind[0] == 1, len(dealt[kind])))
        for kind in able if name == "killed" else able[:1]:
            dealt[kind].append(name)
    return {kind: [name for name in names if name in faults] for kind, names in dealt.items()}


def seeded(seed, *about):
    """The same draws for the same seed, whatever else was run before."""
    return random.Random(f"{seed}:{about}")
