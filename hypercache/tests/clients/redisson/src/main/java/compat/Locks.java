package compat;

import java.util.Collections;
import java.util.List;
import java.util.concurrent.Callable;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.Executors;
import java.util.concurrent.Future;
import java.util.concurrent.TimeUnit;
import java.util.function.BiFunction;
import java.util.stream.Stream;
import org.redisson.Redisson;
import org.redisson.RedissonWriteLock;
import org.redisson.api.RAtomicLong;
import org.redisson.api.RLock;
import org.redisson.api.RedissonClient;
import org.redisson.config.Config;

/** Redisson's locks with default settings. In each mode, two clients compete for each lock. */
public final class Locks {
    private static final int INCREMENTS = 5;

    private Locks() {}

    public static void main(String[] arguments) {
        // Redisson's threads would keep the process alive.
        try {
            run();
            System.exit(0);
        } catch (Exception | AssertionError failure) {
            failure.printStackTrace();
            System.exit(1);
        }
    }

    private static void run() throws Exception {
        Config sentinel = new Config();
        sentinel.useSentinelServers().setMasterName("mymaster").addSentinelAddress(addresses("COMPAT_NODES"));
        Config cluster = new Config();
        cluster.useClusterServers().addNodeAddress(addresses("COMPAT_CLUSTER"));
        // The modes cannot share a lock: one wakes its waiters with PUBLISH, and the other with SPUBLISH.
        checkMode("sentinel", sentinel);
        checkMode("cluster", cluster);
    }

    private static void checkMode(String mode, Config config) throws Exception {
        List<RedissonClient> clients = List.of(Redisson.create(config), Redisson.create(config));
        check(mode + ":lock", clients, RedissonClient::getLock);
        check(mode + ":fair-lock", clients, RedissonClient::getFairLock);
        check(mode + ":write-lock", clients, (client, name) -> client.getReadWriteLock(name).writeLock());
    }

    static String[] addresses(String variable) {
        return Stream.of(System.getenv(variable).split(",")).map("redis://"::concat).toArray(String[]::new);
    }

    private static void check(String name, List<RedissonClient> clients, BiFunction<RedissonClient, String, RLock> kind)
            throws Exception {
        for (int index = 0; index < 2; index++) {
            RLock own = kind.apply(clients.get(index), name);
            RLock other = kind.apply(clients.get(1 - index), name);
            own.lock();
            require(own.tryLock() && own.getHoldCount() == 2, name + " is reentrant");
            require(other.isLocked() && !other.tryLock(), name + " excludes the other client");
            own.unlock();
            own.unlock();
            require(!other.isLocked(), name + " is released");
        }

        List<Callable<Void>> workers = clients.stream()
                .map(client -> (Callable<Void>) () -> increment(kind.apply(client, name), client.getAtomicLong(name + ":n")))
                .flatMap(worker -> Collections.nCopies(2, worker).stream())
                .toList();
        ExecutorService threads = Executors.newFixedThreadPool(workers.size());
        for (Future<Void> worker : threads.invokeAll(workers, 120, TimeUnit.SECONDS)) {
            worker.get();
        }
        long total = clients.get(0).getAtomicLong(name + ":n").get();
        require(total == (long) workers.size() * INCREMENTS, name + " loses no increment, but the total is " + total);
        System.out.println(name + ": passed");
    }

    /** Reads and writes in two commands, so only the lock prevents a lost update. */
    private static Void increment(RLock lock, RAtomicLong counter) throws InterruptedException {
        for (int round = 0; round < INCREMENTS; round++) {
            acquire(lock);
            try {
                counter.set(counter.get() + 1);
            } finally {
                lock.unlock();
            }
        }
        return null;
    }

    /** A write lock's release wakes only the threads that already wait. In lock(), another would sleep for the 30 s TTL. */
    private static void acquire(RLock lock) throws InterruptedException {
        if (lock instanceof RedissonWriteLock) {
            while (!lock.tryLock(1, TimeUnit.SECONDS)) {
                System.out.println(lock.getName() + ": still waiting");
            }
        } else {
            lock.lock();
        }
    }

    static void require(boolean condition, String expectation) {
        if (!condition) {
            throw new AssertionError("expected: " + expectation);
        }
    }
}
