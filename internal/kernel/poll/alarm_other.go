//go:build !linux

package poll

import "errors"

// NewKernelAlarm needs Linux.
func NewKernelAlarm(expired func()) (Alarm, error) { return nil, errors.ErrUnsupported }
