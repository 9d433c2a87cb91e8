package proto

const (
	reminderSchema     = 1
	reminderPageFields = 3
	reminderFields     = 5
)

// Reminder is an entry in a listener's queue. It names a session to check, or a page of further entries.
type Reminder struct {
	ID    string // of the session or the page
	Level uint8  // 0 for a session; for a page, one more than the level of its entries
	Due   Version
	// Since is when the reminder of a session was first added. Of a page, only the entries that are due at Since or
	// later are still queued.
	Since Version
	// Until is how long the store must keep the entry.
	Until Version
}

// ReminderPage is a record of a listener's queue.
type ReminderPage struct {
	Version Version
	Entries []Reminder
}

// Encode returns the msgpack encoding.
func (p *ReminderPage) Encode() []byte { return EncodeRecord(p.wire, 0) }

// DecodeReminderPage decodes the output of [ReminderPage.Encode].
func DecodeReminderPage(p []byte) (*ReminderPage, error) {
	return DecodeRecord(p, "reminder page", (*ReminderPage).wire)
}

func (p *ReminderPage) wire(c *Codec) {
	c.Record(reminderSchema, reminderPageFields, 0)
	c.Version(&p.Version)
	Tuples(c, &p.Entries, reminderFields, func(c *Codec, r *Reminder) {
		c.String(&r.ID)
		Clamped(c, &r.Level, 255)
		c.Version(&r.Due)
		c.Version(&r.Since)
		c.Version(&r.Until)
	})
}
