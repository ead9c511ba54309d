//go:build lab

package packages

import (
	"context"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"
)

// controller is an Ansible control node that reaches a site's hosts over SSH.
type controller struct {
	*site
	dir       string
	inventory string
}

// newController boots hosts without Haven, and takes the inventory from docs/recipes/ansible.md.
func newController(t *testing.T, hosts int) *controller {
	t.Helper()
	c := &controller{site: newSite(t, 0), dir: t.TempDir()}
	mustRun(t, "ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", filepath.Join(c.dir, "key"))
	for n := 1; n <= hosts; n++ {
		c.bootHost(n)
	}
	_, inventory, _ := strings.Cut(mustRun(t, "cat", "../../../docs/recipes/ansible.md"), "```ini\n")
	inventory, _, _ = strings.Cut(inventory, "```")
	c.inventory = strings.Replace(inventory, "/srv/haven", strings.TrimSpace(mustRun(t, "realpath", "../../..")), 1)
	c.write("secrets.yml", "haven_bmc_password: "+bmcPassword+"\n")
	c.write("vault-pass", "vault\n")
	c.write("ansible.cfg", "[defaults]\nremote_user=root\nprivate_key_file=key\nvault_password_file=vault-pass\ninterpreter_python=/usr/bin/python3\n"+
		"[ssh_connection]\npipelining=true\ncontrol_path_dir="+c.dir+"\n"+
		"ssh_args=-F none -o ControlMaster=auto -o ControlPersist=60s -o UserKnownHostsFile="+c.dir+"/known -o StrictHostKeyChecking=accept-new\n")
	if out, err := c.ansible("ansible-vault", "encrypt", "secrets.yml"); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	return c
}

func (c *controller) bootHost(n int) *machine {
	c.t.Helper()
	m := c.addBareHost(n)
	m.write("/root/.ssh/authorized_keys", mustRun(c.t, "cat", filepath.Join(c.dir, "key.pub")))
	// The network has no repositories.
	m.run("rm /root/bmc.password /etc/apt/sources.list; systemctl start ssh")
	return m
}

func (c *controller) write(name, text string) {
	c.t.Helper()
	if err := os.WriteFile(filepath.Join(c.dir, name), []byte(text), 0o600); err != nil {
		c.t.Fatal(err)
	}
}

func (c *controller) ansible(program string, args ...string) (string, error) {
	ctx, cancel := context.WithTimeout(c.t.Context(), 2*limit) // A run joins several hosts.
	defer cancel()
	cmd := exec.CommandContext(ctx, program, args...)
	cmd.Dir, cmd.Env = c.dir, []string{"HOME=" + c.dir, "LC_ALL=C.UTF-8", "PATH=/usr/bin:/bin", "ANSIBLE_CONFIG=" + c.dir + "/ansible.cfg"}
	out, err := cmd.CombinedOutput()
	return string(out), err
}

// play runs the playbook at full verbosity. It must succeed or fail as wanted, print the
// patterns, and print no secret.
func (c *controller) play(args string, succeeds bool, patterns ...string) {
	c.t.Helper()
	c.write("inventory", c.inventory)
	playbook := strings.TrimSpace(mustRun(c.t, "realpath", "../../../packaging/ansible/haven.yml"))
	begin := time.Now()
	out, err := c.ansible("ansible-playbook", append([]string{"-vvvv", "--diff", "-i", "inventory", "-e", "@secrets.yml", playbook}, strings.Fields(args)...)...)
	if leak := regexp.MustCompile(`.{0,200}(-secret|havenjoin)`).FindString(out); leak != "" {
		c.t.Errorf("%s: the output has a secret: %s", args, leak)
	}
	short := strings.Join(regexp.MustCompile(`(?m)^(TASK|fatal|failed|ERROR|\[WARN|kvm-\d+ +:|changed| *"(msg|stderr)").*`).FindAllString(out, -1), "\n")
	if (err == nil) != succeeds {
		c.t.Fatalf("%s: %v, want success: %t\n%s", args, err, succeeds, short)
	}
	for _, want := range patterns {
		if !regexp.MustCompile(want).MatchString(out) {
			c.t.Errorf("%s: the output lacks %s\n%s", args, want, short)
		}
	}
	c.t.Logf("%v for: ansible-playbook %s", time.Since(begin).Round(time.Second), args)
}

// TestAnsible does what docs/recipes/ansible.md says. The third host takes the rpm packages.
func TestAnsible(t *testing.T) {
	c := newController(t, 3)
	first := c.hosts["kvm-01"]
	c.inventory = strings.Replace(c.inventory, "rack3", "rack3 haven_package_manager=dnf", 1)
	c.hosts["kvm-03"].write("/etc/dnf/dnf.conf", "[main]\ngpgcheck=1\nlocalpkg_gpgcheck=1\n")

	c.play("", true, "Move /etc/haven/ca.key")
	first.comes("haven status | grep '3 of 3 healthy'")
	first.run("haven host list | grep -E 'kvm-01 .* rack1' && haven host list | grep -E 'kvm-03 .* rack3' && haven fence test --all")
	c.hosts["kvm-02"].run("dpkg -s haven haven-cli")
	c.hosts["kvm-03"].run("havend --version && ! dpkg -s haven")
	running := c.processes("kvm-01", "kvm-02", "kvm-03")
	c.play("", true, `(kvm-0\d +: ok=\d+ +changed=0 .*\n){3}`)
	c.play("--check", true, `(kvm-0\d +: ok=\d+ +changed=0 .*\n){3}`)
	c.play("--limit kvm-02 -e haven_cluster=test", false, "member of cluster prod, not test")

	rulesAreApplied(c)
	laterHostJoins(c)
	if now := c.processes("kvm-01", "kvm-02", "kvm-03"); now != running {
		t.Errorf("a service has restarted:\n%s\nbefore:\n%s", now, running)
	}
	c.nothingIsLeft()
}

// rulesAreApplied gives the role rules as a file, and then the same ones as a variable.
func rulesAreApplied(c *controller) {
	c.t.Helper()
	const changed, unchanged = `kvm-01 +: ok=\d+ +changed=1 `, `kvm-01 +: ok=\d+ +changed=0 `
	const fromFile = "--limit kvm-01 -e @from-file.yml"
	first := c.hosts["kvm-01"]
	c.startGuest("kvm-02")
	first.comes("haven vm show db1")
	c.write("from-file.yml", `haven_rules: "{{ lookup('file', '`+c.dir+`/rules.yaml') }}"`)
	c.write("rules.yaml", "vms:\n  db1: {priority: off, preferred_hosts: [kvm-2]}\n")
	c.play(fromFile, false, `stdin:2:\d+: vms.db1.preferred_hosts: there is no host`)
	c.write("rules.yaml", "vms:\n  db1: {priority: off, preferred_hosts: [kvm-02]}\n")
	c.play(fromFile+" --check", true, changed, `"field": "preferred_hosts"`)
	first.run("haven rules | grep 'No VM has a rule'")
	c.play(fromFile, true, changed)
	first.run("haven rules | grep -E '^priority +db1 +off'")
	c.write("inline.yml", "haven_rules:\n  vms:\n    db1: {priority: off, preferred_hosts: [kvm-02]}\n")
	c.play("--limit kvm-01 -e @inline.yml", true, unchanged)
	c.write("rules.yaml", "")
	c.play(fromFile, false, "has no content")
}

// nothingIsLeft looks for secrets and the role's temporary files on the hosts.
func (c *controller) nothingIsLeft() {
	c.t.Helper()
	for name, m := range c.hosts {
		out, _ := m.try(`journalctl | grep -e -secret -e havenjoin || :; grep -rls -D skip -E '(first|own)-secret' /root /tmp /etc/haven || :
			find /run /tmp -maxdepth 1 -name 'haven-ansible.*' -o -name 'haven-packages.*'`)
		if out != "" {
			c.t.Errorf("%s has secrets or temporary files left: %s", name, out)
		}
	}
}

// repository makes an apt repository with the packages on a machine.
const repository = `mkdir /srv/repo; cd /srv/repo; cp /packages/*.deb .
for f in *.deb; do
	dpkg-deb -f $f; echo "Filename: ./$f"; stat -c 'Size: %s' $f; echo "SHA256: $(sha256sum <$f | cut -c-64)"; echo
done >Packages
echo 'deb [trusted=yes] file:/srv/repo ./' >/etc/apt/sources.list; apt-get update`

// Mistakes in the variables are named, and neither they nor check mode create a cluster.
func TestAnsibleChecks(t *testing.T) {
	c := newController(t, 3)
	complete := c.inventory
	c.inventory = strings.Replace(complete, "haven_bmc=10.1.0.13", "", 1)
	c.play("", false, "Cannot set up kvm-03. Set haven_bmc to")
	c.inventory = complete
	c.play("--limit kvm-01 -e haven_cluster= -e haven_fence_action=of -e haven_lease=ture", false,
		"Set haven_cluster to", "Set haven_fence_action to", "Set haven_lease to")
	c.play("--limit kvm-01 -e haven_package_dir="+c.dir, false, "must hold exactly one")
	c.play("--check", true, "Would install", "Would create cluster prod on kvm-01", "Would join kvm-03")
	c.inventory = strings.Replace(complete, "rack3", "rack3 ansible_become_method=broken", 1)
	c.play("--check --limit kvm-01,kvm-02", false, "No member of cluster prod answers.*: kvm-03")
	c.inventory = complete
	for _, m := range c.hosts {
		m.run("test ! -e /usr/bin/haven")
	}

	second := c.hosts["kvm-02"]
	second.run(repository)
	c.play("--limit kvm-02 -e haven_package_dir= -e haven_witness=true", false, "A witness cannot create the cluster")
	second.run("dpkg -s haven haven-cli")
	if err := c.bmcs["kvm-02"].SetPassword("haven", "another"); err != nil {
		t.Fatal(err)
	}
	c.play("--limit kvm-02", false, "FAIL +bmc")
	second.run("test ! -e /etc/haven/haven.yaml")
	c.nothingIsLeft()
}

// laterHostJoins adds a host with a BMC password of its own. It comes first in the inventory and
// is alone in the run, and must not create a cluster. Then it comes back as a witness.
func laterHostJoins(c *controller) {
	c.t.Helper()
	first, fourth := c.hosts["kvm-01"], c.bootHost(4)
	if err := c.bmcs["kvm-04"].SetPassword("haven", "own-secret"); err != nil {
		c.t.Fatal(err)
	}
	c.inventory = strings.Replace(c.inventory, "[haven]\n", "[haven]\nkvm-04 ansible_host=10.0.0.14 haven_bmc=10.1.0.14\n", 1)
	reachable := c.inventory
	c.inventory = regexp.MustCompile(`(10\.0\.0\.1[123]) `).ReplaceAllString(reachable, "$1 ansible_port=23 ")
	c.play("--limit kvm-04", false, "No member of cluster prod answers.*kvm-01, kvm-02, kvm-03")
	fourth.run("test ! -e /etc/haven/haven.yaml")
	c.inventory = reachable
	c.play("--limit kvm-04", false, "kvm-01 could not invite kvm-04: .*bmc")
	c.write("own.yml", "{haven_bmc_password: own-secret, haven_bmc_own_account: true}")
	c.write("broken.yml", "haven_join_args: [--libvirt-socket, /run/none]")
	c.play("--limit kvm-04 -e @own.yml -e @broken.yml", false, "kvm-04 could not join: .*libvirt")
	c.play("--limit kvm-04 -e @own.yml", true)
	first.comes("haven status | grep '4 of 4 healthy' && haven fence test --all")

	first.run("haven host remove kvm-04 --drain")
	fourth.comes("test -e /var/lib/haven/removed && ! systemctl is-active havend")
	c.play("--limit kvm-04 -e haven_witness=true -e haven_bmc=", true)
	fourth.run("systemctl stop havend")
	c.play("--limit kvm-04 -e haven_witness=true", true, `kvm-04 +: ok=\d+ +changed=1 `)
	first.comes("haven status | grep '4 of 4 healthy' && haven host list | grep -E 'kvm-04 .* witness'")
}
