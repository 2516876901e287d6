// Like count.py, with go-redis 5 and its defaults. That version cannot give a password to a Sentinel.
package main

import (
	"fmt"
	"os"
	"time"

	redis "gopkg.in/redis.v5"
)

func main() {
	options := redis.FailoverOptions{MasterName: "mymaster"}
	for _, port := range os.Args[3:] {
		options.SentinelAddrs = append(options.SentinelAddrs, "127.0.0.1:"+port)
	}
	client := redis.NewFailoverClient(&options)
	for number := 0; ; number = (number + 1) % 8 {
		key := fmt.Sprint("go-redis", number)
		if value, err := client.Incr(key).Result(); err != nil {
			fmt.Fprintln(os.Stderr, err)
		} else {
			fmt.Println(key, value)
		}
		time.Sleep(20 * time.Millisecond)
	}
}
