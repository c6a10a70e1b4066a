package compat;

import io.lettuce.core.RedisClient;
import io.lettuce.core.RedisException;
import io.lettuce.core.api.sync.RedisCommands;
import java.util.Arrays;

/** The Lettuce writer for sentinel/run.py. */
public final class SentinelWriter {
    private SentinelWriter() {}

    public static void main(String[] arguments) throws InterruptedException {
        String key = arguments[0];
        String sentinels = String.join(",", Arrays.copyOfRange(arguments, 1, arguments.length));
        RedisCommands<String, String> client =
                RedisClient.create("redis-sentinel://" + sentinels + "#mymaster").connect().sync();
        for (long number = 0; ; number++) {
            try {
                client.sadd(key, Long.toString(number));
                System.out.println(number + " " + connectedNode(client));
            } catch (RedisException error) {
                System.err.println(key + ": " + error);
            }
            Thread.sleep(10);
        }
    }

    private static String connectedNode(RedisCommands<String, String> client) {
        try {
            return client.info("server").split("node_id:")[1].lines().findFirst().orElseThrow();
        } catch (RedisException error) {
            return "unknown";
        }
    }
}
