package report

import (
	"bytes"
	_ "embed"
	"encoding/base64"
	"fmt"
	"html/template"
	"os"
	"path/filepath"
	"regexp"
	"runtime"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"klatch/internal/platform"
)

//go:embed page.html
var pageText string

var pageTemplate = template.Must(template.New("page").Funcs(template.FuncMap{"text": text}).Parse(pageText))

// writePage writes a self-contained web page that embeds the raw data.
func (r *Report) writePage(o Output, data []byte) error {
	command := "klatch" // reproduces the run
	for _, arg := range os.Args[1:] {
		command += " " + platform.ShellQuote(arg)
	}
	var page bytes.Buffer
	err := pageTemplate.Execute(&page, map[string]any{
		"Report":  r,
		"Machine": machine(o.Version),
		"Command": command,
		"Date":    time.Now().UTC().Format("2 January 2006, 15:04 UTC"),
		"File":    strings.TrimSuffix(filepath.Base(o.Page), filepath.Ext(o.Page)) + ".json",
		"Data":    template.URL("data:application/json;base64," + base64.StdEncoding.EncodeToString(data)),
	})
	if err != nil {
		return err
	}
	return os.WriteFile(o.Page, page.Bytes(), 0o644)
}

// machine describes the hardware and software, as far as the system exposes them.
func machine(version string) map[string]string {
	facts := map[string]string{"klatch": version, "Go": runtime.Version()}
	var system unix.Utsname
	if unix.Uname(&system) == nil {
		facts["Kernel"] = unix.ByteSliceToString(system.Sysname[:]) + " " + unix.ByteSliceToString(system.Release[:])
	}
	cpus, _ := os.ReadFile("/proc/cpuinfo") // only Linux has these files
	memory, _ := os.ReadFile("/proc/meminfo")
	if models := regexp.MustCompile(`model name\s*: (.*)`).FindAllSubmatch(cpus, -1); models != nil {
		facts["CPUs"] = fmt.Sprintf("%d × %s", len(models), models[0][1])
	}
	var kib float64
	if _, err := fmt.Sscanf(string(memory), "MemTotal: %f", &kib); err == nil {
		facts["Memory"] = text(kib/(1<<20)) + " GiB"
	}
	return facts
}
