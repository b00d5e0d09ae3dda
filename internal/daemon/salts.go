package daemon

import (
	"context"
	"encoding/json"
	"fmt"

	"stampede/evs"
	"stampede/internal/friend"
	"stampede/wire"
)

// saltsQuery asks for the salts of the last configurations. With them and the cluster key, recorded datagrams can be
// opened. Only operators may ask. It is a query and not a command, because it changes nothing and stampede dump repeats it.
const saltsQuery = "salts"

// configurationSalts is an entry in the answer to saltsQuery.
type configurationSalts struct {
	Epoch          uint64       `json:"epoch"`
	Representative evs.Member   `json:"representative"`
	Members        []memberSalt `json:"members"`
}

type memberSalt struct {
	ID   evs.ProcessorID `json:"id"`
	Salt []byte          `json:"salt"`
}

// answerSalts answers saltsQuery.
func (c *client) answerSalts() ([]byte, error) {
	if err := c.checkOperator(); err != nil {
		return nil, err
	}
	log := friend.Of(c.s.p).Salts()
	list := make([]configurationSalts, len(log))
	for i, config := range log {
		list[i].Epoch = config.ID.Epoch
		list[i].Representative = evs.Member{ID: config.ID.Rep, Incarnation: config.ID.RepIncarnation}
		for _, s := range config.Salts {
			list[i].Members = append(list[i].Members, memberSalt{ID: s.Member, Salt: s.Bytes[:]})
		}
	}
	return json.Marshal(list)
}

// Salts returns the salts of the daemon's last configurations, the oldest first.
func (c *Control) Salts(ctx context.Context) ([]wire.ConfigSalts, error) {
	var list []configurationSalts
	if err := c.Query(ctx, saltsQuery, &list); err != nil {
		return nil, err
	}
	log := make([]wire.ConfigSalts, len(list))
	for i, config := range list {
		log[i].ID = wire.ConfigID{Epoch: config.Epoch, Rep: config.Representative.ID, RepIncarnation: config.Representative.Incarnation}
		for _, m := range config.Members {
			if len(m.Salt) != wire.SaltBytes {
				return nil, fmt.Errorf("the daemon at %s has sent a salt of %d bytes", c.address, len(m.Salt))
			}
			log[i].Salts = append(log[i].Salts, wire.Salt{Member: m.ID, Bytes: [wire.SaltBytes]byte(m.Salt)})
		}
	}
	return log, nil
}
