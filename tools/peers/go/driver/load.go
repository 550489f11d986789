package driver

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/HdrHistogram/hdrhistogram-go"
)

const maxLatencyMicros = 120_000_000

// load is a closed loop: one goroutine per producer sends a record whenever a slot of its window is free.
type load struct {
	producing sync.WaitGroup
	stopped   atomic.Bool

	mu            sync.Mutex
	latencyMicros *hdrhistogram.Histogram
	acknowledged  int
	measuring     bool
	// Records that were due before this moment count for latency, even if they are acknowledged later.
	measuredUntil time.Time
	firstError    error
}

func startLoad(client Client, topic string, records [][]byte, producerCount, window int) (*load, error) {
	var producers []Producer
	for range producerCount {
		producer, err := client.Producer(topic, window)
		if err == nil {
			err = sendAndWait(producer, records[0])
		}
		if err != nil {
			return nil, err
		}
		producers = append(producers, producer)
	}
	l := &load{latencyMicros: hdrhistogram.New(1, maxLatencyMicros, 3), acknowledged: producerCount}
	for _, producer := range producers {
		l.producing.Go(func() { l.produce(producer, records, window) })
	}
	return l, nil
}

func sendAndWait(producer Producer, record []byte) error {
	result := make(chan error, 1)
	producer.Send(record, func(err error) { result <- err })
	return <-result
}

func (l *load) measure(duration time.Duration) Reply {
	l.mu.Lock()
	l.latencyMicros.Reset()
	l.measuring = true
	before, start := l.acknowledged, time.Now()
	l.mu.Unlock()
	time.Sleep(duration)
	l.mu.Lock()
	defer l.mu.Unlock()
	l.measuring, l.measuredUntil = false, time.Now()
	return Reply{"records": l.acknowledged - before, "seconds": l.measuredUntil.Sub(start).Seconds()}
}

func (l *load) stop() (Reply, error) {
	l.stopped.Store(true)
	l.producing.Wait()
	ms := func(percentile float64) float64 { return float64(l.latencyMicros.ValueAtPercentile(percentile)) / 1e3 }
	return Reply{
		"acknowledged": l.acknowledged,
		"p50Ms":        ms(50),
		"p99Ms":        ms(99),
		"p999Ms":       ms(99.9),
		"maxMs":        ms(100),
	}, l.firstError
}

// produce returns once the load has stopped and every record is answered. A slot is its completion function.
func (l *load) produce(producer Producer, records [][]byte, window int) {
	defer producer.Close()
	free := make(chan func(error), window)
	for range window {
		due := time.Now()
		var slot func(error)
		slot = func(err error) {
			now := time.Now()
			l.complete(due, now, err)
			due = now
			free <- slot
		}
		free <- slot
	}
	for next := 0; !l.stopped.Load(); next = (next + 1) % len(records) {
		producer.Send(records[next], <-free)
	}
	for range window {
		<-free
	}
}

func (l *load) complete(due, now time.Time, err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if err != nil {
		if l.firstError == nil {
			l.firstError = err
		}
		l.stopped.Store(true)
		return
	}
	l.acknowledged++
	if l.measuring || due.Before(l.measuredUntil) {
		_ = l.latencyMicros.RecordValue(min(now.Sub(due).Microseconds(), maxLatencyMicros))
	}
}
