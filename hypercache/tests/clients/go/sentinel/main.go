// The go-redis writer for ../../sentinel/run.py.
package main

import (
	"context"
	"fmt"
	"os"
	"regexp"
	"time"

	"github.com/redis/go-redis/v9"
)

var nodeID = regexp.MustCompile(`node_id:(\S+)`)

func main() {
	key, ctx := os.Args[1], context.Background()
	client := redis.NewFailoverClient(&redis.FailoverOptions{MasterName: "mymaster", SentinelAddrs: os.Args[2:]})
	for number := 0; ; number++ {
		if err := client.SAdd(ctx, key, number).Err(); err != nil {
			fmt.Fprintf(os.Stderr, "%s: %v\n", key, err)
		} else {
			node := "unknown"
			if match := nodeID.FindStringSubmatch(client.Info(ctx, "server").Val()); match != nil {
				node = match[1]
			}
			fmt.Println(number, node)
		}
		time.Sleep(10 * time.Millisecond)
	}
}
