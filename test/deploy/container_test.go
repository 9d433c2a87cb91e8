//go:build linux

package deploy

import (
	"cmp"
	"crypto/rand"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"
)

// thirdParty records the user and default command of each third-party image.
var thirdParty = map[string]image{
	"haproxy": {user: "99:99"},
	"prom/prometheus": {
		user: "65534:65534", owners: map[string]string{"/prometheus": "65534:65534"},
		entrypoint: []string{"prometheus"},
		command:    []string{"--config.file=/etc/prometheus/prometheus.yml", "--storage.tsdb.path=/prometheus"},
	},
	"grafana/grafana": {user: "472:0", owners: map[string]string{"/var/lib/grafana": "472:0"}},
	"curlimages/curl": {user: "100:101"},
}

// container runs a service with its own network, mount and UTS namespaces, root directory and user.
type container struct {
	project *project
	name    string // service name
	service service
	image   image
	id      string
	root    string
	mounts  []string // shell commands

	process *exec.Cmd
	exited  chan struct{} // nil before the first start
}

// create prepares a container's file system.
func (p *project) create(name string, s service) *container {
	t := p.t
	t.Helper()
	c := &container{project: p, name: name, service: s, id: strings.ToLower(rand.Text()[:12])}
	c.root = filepath.Join(p.dir, name+"-"+c.id)
	mount := func(options, source, target string) {
		if info, err := os.Stat(source); err == nil && !info.IsDir() {
			run(t, "install", "-D", os.DevNull, c.root+target)
		} else {
			check(t, os.MkdirAll(c.root+target, 0o755))
		}
		c.mounts = append(c.mounts, fmt.Sprintf("mount %s '%s' '%s'", options, source, c.root+target))
	}
	if s.isKlatch() {
		var err error
		c.image, err = klatchImage()
		check(t, err)
		run(t, "cp", "-al", c.image.root, c.root)
	} else {
		repository, _, _ := strings.Cut(s.Image, ":")
		c.image = thirdParty[repository]
		for _, dir := range []string{"/usr", "/bin", "/sbin", "/lib", "/lib64"} {
			if _, err := os.Stat(dir); err == nil {
				mount("--bind -o ro", dir, dir)
			}
		}
	}
	c.image.user = cmp.Or(s.User, c.image.user)
	mount("--bind", os.DevNull, os.DevNull)
	mount("-t proc", "proc", "/proc")
	for _, v := range s.Volumes {
		source, options := v.Source, "--bind"
		if v.Type == "volume" {
			source = p.volume(v.Source)
			check(t, os.MkdirAll(source, 0o755))
			// Docker copies the owner of the image's directory to an empty volume. Otherwise root owns it.
			if files, _ := os.ReadDir(source); len(files) == 0 && c.image.owners[v.Target] != "" {
				run(t, "chown", c.image.owners[v.Target], source)
			}
		}
		if v.ReadOnly {
			options += " -o ro"
		}
		mount(options, source, v.Target)
	}
	for _, tmpfs := range s.Tmpfs {
		target, options, _ := strings.Cut(tmpfs, ":")
		mode := "1777"
		if c.image.owners[target] != "" {
			mode = "755" // runc keeps the mode of the image's directory, but not its owner
		}
		mount("-t tmpfs -o mode="+mode+","+options, "tmpfs", target)
	}
	if s.ReadOnly {
		c.mounts = append(c.mounts, fmt.Sprintf("mount -o remount,bind,ro '%s'", c.root))
	}
	hosts := "127.0.0.1 localhost\n"
	for _, entry := range s.ExtraHosts {
		host, address, _ := strings.Cut(entry, "=")
		hosts += strings.Replace(address, "host-gateway", p.network.gateway(), 1) + " " + host + "\n"
	}
	check(t, os.MkdirAll(c.root+"/etc", 0o755))
	check(t, os.WriteFile(c.root+"/etc/hosts", []byte(hosts), 0o644))
	resolver := "# Generated\n\nnameserver " + p.network.gateway() + "\noptions ndots:0\n"
	check(t, os.WriteFile(c.root+"/etc/resolv.conf", []byte(resolver), 0o644))
	return c
}

func (c *container) environ() []string {
	return append(c.service.environ(), "PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin")
}

// start runs the container's command.
func (c *container) start() {
	t, n := c.project.t, c.project.network
	t.Helper()
	script := []string{"hostname " + c.id, "ip link set lo up", fmt.Sprintf("mount --bind '%s' '%[1]s'", c.root)}
	script = append(script, c.mounts...)
	var host byte
	if c.service.NetworkMode != "none" {
		names := append([]string{c.name}, c.service.Networks["default"].Aliases...)
		e := endpoint{names: names, ports: map[string]int{}}
		for _, port := range c.service.Ports {
			e.ports[port.HostIP+":"+port.Published] = port.Target
		}
		host = n.attach(e)
		veth := "v" + rand.Text()[:12]
		script = append(script,
			fmt.Sprintf("ip link add eth0 address %s type veth peer name %s netns $PPID", n.mac(host), veth),
			fmt.Sprintf("nsenter -t $PPID -n ip link set %s master %s up", veth, n.bridge),
			fmt.Sprintf("ip address add %s/24 dev eth0", n.ip(host)),
			"ip link set eth0 up", "ip route add default via "+n.gateway())
	}
	entrypoint, command := c.image.entrypoint, c.image.command
	if c.service.Entrypoint != nil {
		entrypoint, command = c.service.Entrypoint, nil
	}
	if c.service.Command != nil {
		command = c.service.Command
	}
	uid, gid, _ := strings.Cut(c.image.user, ":")
	c.process = exec.Command("unshare", slices.Concat(
		[]string{"--net", "--mount", "--uts", "sh", "-ec", strings.Join(script, "\n") + "\nexec \"$@\"", "sh"},
		[]string{"unshare", "--root", c.root, "--wd", cmp.Or(c.image.workdir, "/"), "--setuid", uid, "--setgid", gid},
		entrypoint, command)...)
	log, err := os.OpenFile(c.root+".log", os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	check(t, err)
	defer log.Close()
	c.process.Env, c.process.Stdout, c.process.Stderr = c.environ(), log, log
	c.process.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	check(t, c.process.Start())
	process, exited := c.process, make(chan struct{})
	c.exited = exited
	go func() {
		defer close(exited)
		_ = process.Wait()                                      // callers read ProcessState
		_ = syscall.Kill(-process.Process.Pid, syscall.SIGKILL) // a container dies with its init process
		n.detach(host)
	}()
}

func (c *container) running() bool {
	select {
	case <-c.exited:
		return false
	default:
		return c.exited != nil
	}
}

// wait waits for a one-shot container, which must succeed.
func (c *container) wait() {
	c.project.t.Helper()
	if <-c.exited; !c.process.ProcessState.Success() {
		c.project.t.Fatalf("%s: %v, want exit status 0", c.name, c.process.ProcessState)
	}
}

// stop emulates docker stop. A node must exit with status 0 within its grace period.
func (c *container) stop() {
	if !c.running() {
		return
	}
	signal := syscall.SIGTERM
	if c.name == "haproxy" {
		signal = syscall.SIGUSR1 // the image's STOPSIGNAL
	}
	_ = c.process.Process.Signal(signal)
	grace, _ := time.ParseDuration(cmp.Or(c.service.StopGracePeriod, "10s")) // Compose has validated it
	select {
	case <-c.exited:
	case <-time.After(grace):
		c.kill()
	}
	if c.service.isKlatch() && !c.process.ProcessState.Success() {
		c.project.t.Errorf("%s stopped with %v, want exit status 0", c.name, c.process.ProcessState)
	}
}

func (c *container) kill() {
	if c.running() {
		_ = c.process.Process.Kill()
		<-c.exited
	}
}

// command returns a command that emulates docker exec.
func (c *container) command(args ...string) *exec.Cmd {
	uid, gid, _ := strings.Cut(c.image.user, ":")
	enter := []string{"-t", fmt.Sprint(c.process.Process.Pid), "-m", "-n", "-u", "-r", "-w", "-S", uid, "-G", gid}
	cmd := exec.Command("nsenter", append(enter, args...)...)
	cmd.Env = c.environ()
	return cmd
}

func (c *container) log() string {
	text, _ := os.ReadFile(c.root + ".log") // missing before the first start
	return string(text)
}
