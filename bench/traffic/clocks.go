package main

import (
	"os"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sys/unix"
)

// A timer sleeps on a timerfd, because time.Sleep can be a millisecond late, which would count as latency.
type timer struct {
	descriptor int
	file       *os.File
}

func newTimer() timer {
	descriptor := must(unix.TimerfdCreate(unix.CLOCK_MONOTONIC, unix.TFD_NONBLOCK))
	return timer{descriptor, os.NewFile(uintptr(descriptor), "timerfd")}
}

// sleepUntil sleeps for at least 200 µs or not at all, which bounds the wake-ups at high rates.
func (t timer) sleepUntil(moment time.Time) {
	if left := time.Until(moment); left > 0 {
		setting := unix.ItimerSpec{Value: unix.NsecToTimespec(int64(max(left, 200*time.Microsecond)))}
		check(unix.TimerfdSettime(t.descriptor, 0, &setting, nil))
		var expirations [8]byte
		must(t.file.Read(expirations[:]))
	}
}

// cpuSeconds reads the clock of clock_getcpuclockid(3), which includes the threads that have exited.
func cpuSeconds(pid int) float64 {
	var value unix.Timespec
	check(os.NewSyscallError("CPU clock of process "+strconv.Itoa(pid), unix.ClockGettime(int32(^pid<<3|2), &value)))
	return float64(value.Nano()) / 1e9
}

func brokerCPUSeconds() (total float64) {
	for _, pid := range strings.Fields(strings.ReplaceAll(*pids, ",", " ")) {
		total += cpuSeconds(must(strconv.Atoi(pid)))
	}
	return total
}
