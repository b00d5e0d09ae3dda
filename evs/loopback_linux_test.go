//go:build !exported

package evs_test
