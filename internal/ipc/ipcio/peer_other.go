//go:build !linux && !darwin && !freebsd

package ipcio

import (
	"errors"
)

// KnowsPeers is true if PeerCredentials works on this system.
const KnowsPeers = false

// PeerCredentials is not supported on this system.
func PeerCredentials(Conn) (Credentials, error) {
	return Credentials{}, errors.ErrUnsupported
}
