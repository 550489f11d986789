// Package scenario holds what the Go programs share. Their arguments are the bootstrap servers and the prefix of names.
package scenario

import (
	"fmt"
	"os"
	"slices"
	"strings"
	"time"
)

const waitLimit = 2 * time.Minute

var (
	Brokers = strings.Split(os.Args[1], ",")
	Prefix  = os.Args[2]
	T0      = time.UnixMilli(1_600_000_000_000)
	Codecs  = []string{"none", "gzip", "snappy", "lz4", "zstd"}
	// Values of the three records that are written in each codec.
	Values = [][]byte{{}, []byte(strings.Repeat("x", 1000)), nil}
)

func Print(name string, words ...any) {
	fmt.Println(append([]any{name + ":"}, words...)...)
}

func PrintRecord(offset int64, key, value, header []byte, timestamp time.Time) {
	var size any = len(value)
	if value == nil {
		size = "null"
	}
	Print(fmt.Sprint("read ", offset), string(key), size, string(header), timestamp.Sub(T0).Milliseconds())
}

func Span(offsets []int64) string {
	return fmt.Sprintf("%d records, offsets %d-%d", len(offsets), slices.Min(offsets), slices.Max(offsets))
}

func Check(err error) {
	if err != nil {
		panic(err)
	}
}

func Must[T any](value T, err error) T {
	Check(err)
	return value
}

func Until(holds func() bool) {
	for deadline := time.Now().Add(waitLimit); !holds(); time.Sleep(20 * time.Millisecond) {
		if time.Now().After(deadline) {
			panic("timed out")
		}
	}
}
