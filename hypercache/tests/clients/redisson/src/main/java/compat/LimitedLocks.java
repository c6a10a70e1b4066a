package compat;

import static compat.Locks.require;

import io.netty.resolver.DefaultAddressResolverGroup;
import java.util.List;
import java.util.concurrent.TimeUnit;
import org.redisson.Redisson;
import org.redisson.api.RLock;
import org.redisson.api.RScript;
import org.redisson.api.RedissonClient;
import org.redisson.client.RedisClient;
import org.redisson.client.RedisClientConfig;
import org.redisson.client.RedisConnection;
import org.redisson.client.codec.StringCodec;
import org.redisson.client.protocol.RedisCommand;
import org.redisson.client.protocol.decoder.ObjectListReplayDecoder;
import org.redisson.config.Config;

/** A Redisson client keeps its lock for longer than the lease while a RATE or CPU rule delays its commands. */
public final class LimitedLocks {
    /** The watchdog renews a lock after a third of this time; the default is 30 s. */
    private static final long LEASE_MILLIS = 6_000;
    private static final long HOLD_MILLIS = LEASE_MILLIS + 1_000;
    /** A loop of this script exceeds both limits. */
    private static final String BUSY_SCRIPT = "for i = 1, 200000 do end return 1";

    private LimitedLocks() {}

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

    private static void run() {
        String address = Locks.addresses("COMPAT_NODES")[0];
        // Without a resolver, RedisClient needs Netty's optional epoll classes.
        RedisClientConfig config = new RedisClientConfig().setAddress(address).setResolverGroup(DefaultAddressResolverGroup.INSTANCE);
        RedisConnection operator = RedisClient.create(config).connect();
        RedissonClient holder = connect(address, "limited-holder");
        RedissonClient rival = connect(address, "limited-rival");
        check(operator, holder, rival, "RATE");
        check(operator, holder, rival, "CPU");
    }

    private static RedissonClient connect(String address, String name) {
        Config config = new Config().setLockWatchdogTimeout(LEASE_MILLIS);
        config.useSingleServer().setAddress(address).setClientName(name);
        return Redisson.create(config);
    }

    private static void check(RedisConnection operator, RedissonClient holder, RedissonClient rival, String action) {
        String name = "limited:" + action;
        // Both actions have their lowest limit.
        operator.sync(StringCodec.INSTANCE, new RedisCommand<>("RULE", "SET"), name, "NAME", "limited-*", action, "0.1", "FOR", "10m");
        RLock own = holder.getLock(name);
        RLock other = rival.getLock(name);
        own.lock();
        long delayedBefore = delayed(operator);
        long began = System.nanoTime();
        do {
            holder.getScript().eval(RScript.Mode.READ_WRITE, BUSY_SCRIPT, RScript.ReturnType.LONG);
            require(!other.tryLock(), name + " excludes the other client");
        } while (TimeUnit.NANOSECONDS.toMillis(System.nanoTime() - began) < HOLD_MILLIS);
        require(own.isHeldByCurrentThread(), name + " outlasts its lease");
        long delayed = delayed(operator) - delayedBefore;
        require(delayed > 0, "the rule delays commands while " + name + " is held");

        own.unlock();
        require(other.tryLock(), name + " is released");
        other.unlock();
        operator.sync(StringCodec.INSTANCE, new RedisCommand<>("RULE", "DEL"), name);
        System.out.println("measured: a lock outlasted its lease while a " + action + " rule delayed " + delayed + " commands");
    }

    /** The number of commands that the only rule has delayed. */
    private static long delayed(RedisConnection operator) {
        List<?> reply = operator.sync(StringCodec.INSTANCE, new RedisCommand<>("RULE", "LIST", new ObjectListReplayDecoder<>()));
        List<?> rule = (List<?>) ((List<?>) field(reply, "rules")).get(0);
        return (Long) field(rule, "delayed");
    }

    private static Object field(List<?> pairs, String name) {
        return pairs.get(pairs.indexOf(name) + 1);
    }
}
