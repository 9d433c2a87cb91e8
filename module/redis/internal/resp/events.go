package resp

import "klatch/module/redis/internal/keyspace"

// eventsSetting is the only parameter that CONFIG SET can change.
const eventsSetting = "notify-keyspace-events"

// events returns the tenant's value of eventsSetting.
func (c *call) events() string {
	events, err := c.values.Events(c.ctx)
	c.fail(err)
	return events.String()
}

// setEvents changes the tenant's value of eventsSetting, unless the call has failed.
func (c *call) setEvents(text []byte) {
	switch events, ok := keyspace.ParseEvents(string(text)); {
	case c.err != nil:
	case !ok:
		c.failf("ERR CONFIG SET failed (possibly related to argument '%s') - "+
			"Invalid event class character. Use 'Ag$lshzxeKEtmdn'.", eventsSetting)
	case !c.usage.admit():
		c.fail(errRate)
	default:
		c.fail(c.values.SetEvents(c.ctx, events))
	}
}

// handle runs the handler of a data command, and then arranges for its keyspace events.
func (c *call) handle() {
	c.handler(c)
	if c.unit != nil {
		c.unit.EndCommand(c.name == "rename" || c.name == "renamenx" || c.name == "move")
	}
}
