package corosync

import (
	"fmt"

	"stampede/internal/corosync/cmap"
)

// setConfigKeys writes the keys that follow from the settings. s.mu is held, as for all functions in this file.
func (s *Service) setConfigKeys() {
	s.keys.Set("runtime.config.totem.token", cmap.Uint32(uint32(s.settings.Token.Milliseconds())))
	for _, id := range s.ring.Members {
		s.setAddressKey(id)
	}
}

// setReloading writes the keys by which programs such as corosync-qdevice notice that the settings are complete again.
func (s *Service) setReloading(n uint8) {
	s.keys.Set("config.reload_in_progress", cmap.Uint8(n))
	s.keys.Set("config.totemconfig_reload_in_progress", cmap.Uint8(n))
}

func memberKey(id uint32, name string) string { return fmt.Sprintf("runtime.members.%d.%s", id, name) }

// setMemberKeys writes what a new ring has changed.
func (s *Service) setMemberKeys() {
	for _, id := range s.ring.Left {
		s.keys.Set(memberKey(id, "status"), cmap.String("left"))
	}
	for _, id := range s.ring.Joined {
		count, _ := s.keys.Get(memberKey(id, "join_count"))
		s.setAddressKey(id)
		s.keys.Set(memberKey(id, "join_count"), cmap.Uint32(uint32(count.Uint())+1))
		s.keys.Set(memberKey(id, "status"), cmap.String("joined"))
	}
}

func (s *Service) setAddressKey(id uint32) {
	text := ""
	for link, a := range s.linksOf(id) {
		if a.IsValid() {
			text += fmt.Sprintf("r(%d) ip(%v) ", link, a)
		}
	}
	s.keys.Set(memberKey(id, "ip"), cmap.String(text))
}
