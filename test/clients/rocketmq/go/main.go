// RocketMQ's classic Go client. With a third argument it is the producer of failover.mjs instead.
package main

import (
	"context"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	rocketmq "github.com/apache/rocketmq-client-go/v2"
	"github.com/apache/rocketmq-client-go/v2/admin"
	"github.com/apache/rocketmq-client-go/v2/consumer"
	"github.com/apache/rocketmq-client-go/v2/primitive"
	"github.com/apache/rocketmq-client-go/v2/producer"
	"github.com/apache/rocketmq-client-go/v2/rlog"
)

const patience = 2 * time.Minute

var (
	nameServers []string
	prefix      string
	sender      rocketmq.Producer
	ctx         = context.Background()
	results     sync.Map
)

func main() {
	rlog.SetLogLevel("fatal")
	nameServers, prefix = strings.Split(os.Args[1], ";"), os.Args[2]
	if len(os.Args) > 3 {
		sendUntilStopped(prefix)
		return
	}
	sender = newProducer("sender")
	var scenarios sync.WaitGroup
	for _, scenario := range []func(){sends, orderly, retries, transactions, requests, trace} {
		scenarios.Go(scenario)
	}
	scenarios.Wait()
	var lines []string
	for name, result := range results.Range {
		lines = append(lines, fmt.Sprintf("%s: %s", name, result))
	}
	slices.Sort(lines)
	fmt.Print(strings.Join(lines, ""))
}

func sends() {
	name := topic("sends", 4)
	say("send sync", must(sender.SendSync(ctx, message(name, "sync").WithTag("a"))).Status)
	check(sender.SendAsync(ctx, func(_ context.Context, _ *primitive.SendResult, err error) { check(err) }, message(name, "async").WithTag("a")))
	check(sender.SendOneWay(ctx, message(name, "one-way").WithTag("b")))
	must(sender.SendSync(ctx, message(name, "filtered").WithTag("c")))
	must(sender.SendSync(ctx, message(name, "batch1").WithTag("a"), message(name, "batch2").WithTag("b")))
	must(sender.SendSync(ctx, message(name, "delayed").WithTag("a").WithDelayTimeLevel(1)))
	must(sender.SendSync(ctx, message(name, strings.Repeat("compressed", 1000)).WithTag("a")))
	say("send received", slices.Sorted(slices.Values(take(subscribe("sends", name, "a || b", nil), 7))))
}

func orderly() {
	name := topic("orderly", 4)
	ordered := newProducer("orderly", producer.WithQueueSelector(producer.NewHashQueueSelector()))
	var queues []int
	for i := range 8 {
		sent := must(ordered.SendSync(ctx, message(name, fmt.Sprint(i)).WithShardingKey("key")))
		queues = append(queues, sent.MessageQueue.QueueId)
	}
	say("orderly queues", slices.Compact(queues))
	say("orderly received", take(subscribe("orderly", name, "*", nil, consumer.WithConsumerOrder(true)), 8))
}

func retries() {
	name := topic("retries", 1)
	must(sender.SendSync(ctx, message(name, "poison")))
	seen := make(chan int32, 8)
	subscribe("retries", name, "*", func(c context.Context, each *primitive.MessageExt) bool {
		concurrently, _ := primitive.GetConcurrentlyCtx(c)
		concurrently.DelayLevelWhenNextConsume = 1
		seen <- each.ReconsumeTimes
		return each.ReconsumeTimes > 0
	})
	say("retry counts", take(seen, 2))
}

type decider struct{}

func (decider) ExecuteLocalTransaction(each *primitive.Message) primitive.LocalTransactionState {
	states := map[string]primitive.LocalTransactionState{
		"committed": primitive.CommitMessageState, "rolled": primitive.RollbackMessageState, "checked": primitive.UnkonwnState,
	}
	return states[string(each.Body)]
}

func (decider) CheckLocalTransaction(each *primitive.MessageExt) primitive.LocalTransactionState {
	if string(each.Body) == "rolled" {
		return primitive.RollbackMessageState
	}
	return primitive.CommitMessageState
}

func transactions() {
	name := topic("transactions", 1)
	transactional := must(rocketmq.NewTransactionProducer(decider{}, producerOptions("transactions")...))
	check(transactional.Start())
	for _, body := range []string{"rolled", "committed", "checked"} {
		must(transactional.SendMessageInTransaction(ctx, message(name, body)))
	}
	say("transactions", slices.Sorted(slices.Values(take(subscribe("transactions", name, "*", nil), 2))))
}

func requests() {
	name := topic("requests", 1)
	subscribe("requests", name, "*", func(_ context.Context, request *primitive.MessageExt) bool {
		reply := must(consumer.CreateReplyMessage(request, nil))
		reply.Body = append([]byte("re:"), request.Body...)
		// RocketMQ refuses a reply until the requester's first heartbeat.
		for _, err := sender.SendSync(ctx, reply); err != nil; _, err = sender.SendSync(ctx, reply) {
			fmt.Fprintln(os.Stderr, err)
			time.Sleep(time.Second)
		}
		return true
	})
	say("reply", string(must(newProducer("requester").Request(ctx, patience, message(name, "ping"))).Body))
}

func trace() {
	name, traces := topic("traced", 1), topic("traces", 1)
	config := &primitive.TraceConfig{TraceTopic: traces, Resolver: resolver()}
	must(newProducer("traced", producer.WithTrace(config)).SendSync(ctx, message(name, "x")))
	subscribe("traced", name, "*", nil, consumer.WithTrace(config))
	kinds := make(chan string, 8)
	subscribe("traces", traces, "*", func(_ context.Context, each *primitive.MessageExt) bool {
		for event := range strings.SplitSeq(strings.TrimSuffix(string(each.Body), "\x02"), "\x02") {
			kinds <- strings.Split(event, "\x01")[0]
		}
		return true
	})
	say("trace", slices.Sorted(slices.Values(take(kinds, 3))))
}

// sendUntilStopped sends with default settings until its input ends, and prints "ok BODY" or "failed ERROR" for each message.
func sendUntilStopped(name string) {
	unordered := must(rocketmq.NewProducer(producer.WithNsResolver(resolver()), producer.WithGroupName("go")))
	check(unordered.Start())
	var count atomic.Int64
	for range 4 {
		go func() {
			for ; ; time.Sleep(100 * time.Millisecond) {
				body := fmt.Sprintf("go-%d", count.Add(1))
				if _, err := unordered.SendSync(ctx, message(name, body)); err != nil {
					fmt.Println("failed", err)
				} else {
					fmt.Println("ok", body)
				}
			}
		}()
	}
	must(io.ReadAll(os.Stdin))
}

func resolver() primitive.NsResolver {
	return primitive.NewPassthroughResolver(slices.Clone(nameServers))
}

func producerOptions(group string) []producer.Option {
	return []producer.Option{
		producer.WithNsResolver(resolver()), producer.WithGroupName(prefix + group),
		producer.WithInstanceName(prefix + "producer-" + group), producer.WithSendMsgTimeout(patience),
	}
}

func newProducer(group string, options ...producer.Option) rocketmq.Producer {
	started := must(rocketmq.NewProducer(append(producerOptions(group), options...)...))
	check(started.Start())
	return started
}

// subscribe returns the beginnings of the bodies. handle says whether a message was consumed.
func subscribe(group, name, tags string, handle func(context.Context, *primitive.MessageExt) bool, options ...consumer.Option) <-chan string {
	options = append(options, consumer.WithNsResolver(resolver()), consumer.WithGroupName(prefix+group),
		consumer.WithInstance(prefix+"consumer-"+group), consumer.WithConsumeFromWhere(consumer.ConsumeFromFirstOffset))
	pushed := must(rocketmq.NewPushConsumer(options...))
	bodies := make(chan string, 100)
	selector := consumer.MessageSelector{Type: consumer.TAG, Expression: tags}
	check(pushed.Subscribe(name, selector, func(c context.Context, all ...*primitive.MessageExt) (consumer.ConsumeResult, error) {
		for _, each := range all {
			if handle != nil && !handle(c, each) {
				return consumer.ConsumeRetryLater, nil
			}
			bodies <- fmt.Sprintf("%.10s", each.Body)
		}
		return consumer.ConsumeSuccess, nil
	}))
	check(pushed.Start())
	return bodies
}

var creating sync.Mutex

func topic(name string, queues int) string {
	creating.Lock()
	defer creating.Unlock()
	tool := must(admin.NewAdmin(admin.WithResolver(resolver())))
	// RocketMQ's name server is on 9876, and its broker is not.
	broker := strings.Replace(nameServers[0], ":9876", ":10911", 1)
	for deadline := time.Now().Add(patience); ; time.Sleep(50 * time.Millisecond) {
		err := tool.CreateTopic(ctx, admin.WithTopicCreate(prefix+name), admin.WithBrokerAddrCreate(broker),
			admin.WithReadQueueNums(queues), admin.WithWriteQueueNums(queues))
		if err == nil {
			_, err = tool.FetchPublishMessageQueues(ctx, prefix+name)
		}
		if err == nil || time.Now().After(deadline) {
			check(err)
			return prefix + name
		}
	}
}

func message(name, body string) *primitive.Message { return primitive.NewMessage(name, []byte(body)) }

func take[T any](values <-chan T, count int) (taken []T) {
	for len(taken) < count {
		select {
		case value := <-values:
			taken = append(taken, value)
		case <-time.After(patience):
			panic(fmt.Sprintf("got only %v", taken))
		}
	}
	return taken
}

func say(name string, values ...any) { results.Store(name, fmt.Sprintln(values...)) }

func check(err error) {
	if err != nil {
		panic(err)
	}
}

func must[T any](value T, err error) T {
	check(err)
	return value
}
