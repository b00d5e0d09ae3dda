//go:build !linux

package main

import "log/slog"

func takeCorosyncName() error { return nil }

func protectProcess(int, *slog.Logger) {}
