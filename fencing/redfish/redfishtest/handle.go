package redfishtest

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"
)

const (
	rootPath     = "/redfish/v1"
	systemsPath  = rootPath + "/Systems"
	systemPath   = systemsPath + "/1"
	resetPath    = systemPath + "/Actions/ComputerSystem.Reset"
	infoPath     = systemPath + "/ResetActionInfo"
	chassisPath  = rootPath + "/Chassis/1"
	sessionsPath = rootPath + "/SessionService/Sessions"
	accountsPath = rootPath + "/AccountService/Accounts"
	rolesPath    = rootPath + "/AccountService/Roles"
	taskPath     = rootPath + "/TaskService/Tasks/1"
	bodyMax      = 64 << 10
)

type object = map[string]any

// call is one request under way.
type call struct {
	s      *Service
	w      http.ResponseWriter
	r      *http.Request
	path   string // without a slash at the end
	faults Faults
	role   Role
	user   string
}

func (s *Service) serve(w http.ResponseWriter, r *http.Request) {
	if s.cfg.Power != nil {
		on, err := s.cfg.Power()
		if err != nil {
			panic(http.ErrAbortHandler)
		}
		s.SetPower(on)
	}
	s.mu.Lock()
	s.requests = append(s.requests, r.Method+" "+r.URL.Path)
	f := s.faults
	busy := f.Starting
	if f.Busy > 0 {
		s.faults.Busy--
		busy = true
	}
	s.mu.Unlock()
	c := &call{s: s, w: w, r: r, path: strings.TrimSuffix(r.URL.Path, "/"), faults: f}
	w.Header().Set("OData-Version", "4.0")
	w.Header().Set("Cache-Control", "no-cache")
	switch {
	case f.Dead:
		select {
		case <-s.done:
		case <-r.Context().Done():
		}
		panic(http.ErrAbortHandler)
	case f.Delay > 0 && !s.pause(f.Delay):
		panic(http.ErrAbortHandler)
	case busy:
		c.busy()
	case c.validate():
		c.route()
	}
}

func (s *Service) pause(d time.Duration) bool {
	t := time.NewTimer(d)
	defer t.Stop()
	select {
	case <-t.C:
		return true
	case <-s.done:
		return false
	}
}

func (c *call) busy() {
	if c.faults.RetryAfter != "" {
		c.w.Header().Set("Retry-After", c.faults.RetryAfter)
	}
	status := c.faults.BusyStatus
	if status == 0 {
		status = http.StatusServiceUnavailable
	}
	c.fail(status, "Base.1.8.ServiceTemporarilyUnavailable")
}

// validate rejects a request that violates DSP0266 §6 or §8, and reports whether to serve it.
func (c *call) validate() bool {
	h := c.r.Header
	switch {
	case h.Get("OData-Version") != "" && h.Get("OData-Version") != "4.0":
		c.failViolation(http.StatusPreconditionFailed, "Base.1.8.HeaderInvalid")
	case h.Get("Accept") != "" && !strings.Contains(h.Get("Accept"), "application/json") && !strings.Contains(h.Get("Accept"), "*/*"):
		c.failViolation(http.StatusNotAcceptable, "Base.1.8.HeaderInvalid")
	case h.Get("X-Auth-Token") != "" && h.Get("Authorization") != "":
		c.failViolation(http.StatusBadRequest, "Base.1.8.HeaderInvalid")
	case c.r.URL.RawQuery != "" && (c.s.cfg.Resource == nil || !strings.HasPrefix(c.r.URL.RawQuery, "$skip=")):
		c.failViolation(http.StatusBadRequest, "Base.1.8.QueryParameterUnsupported")
	case (c.r.Method == http.MethodPost || c.r.Method == http.MethodPatch) && !strings.HasPrefix(h.Get("Content-Type"), "application/json"):
		c.failViolation(http.StatusUnsupportedMediaType, "Base.1.8.HeaderInvalid")
	case !c.s.cfg.Plain && c.r.TLS == nil:
		c.failViolation(http.StatusForbidden, "Base.1.8.AccessDenied")
	case c.s.cfg.Slash && !strings.HasSuffix(c.r.URL.Path, "/"):
		c.w.Header().Set("Location", c.r.URL.Path+"/")
		c.w.WriteHeader(http.StatusPermanentRedirect)
	default:
		return true
	}
	return false
}

// route dispatches the request. Only the service root and the login need no authentication.
func (c *call) route() {
	switch {
	case c.path == "/redfish" && c.r.Method == http.MethodGet:
		c.send(http.StatusOK, object{"v1": rootPath + "/"})
		return
	case c.path == rootPath && c.r.Method == http.MethodGet:
		c.send(http.StatusOK, object{
			"@odata.id": rootPath, "@odata.type": "#ServiceRoot.v1_9_0.ServiceRoot", "Id": "RootService", "Name": "Root", "RedfishVersion": "1.11.0",
			"Systems": ref(systemsPath), "Links": object{"Sessions": ref(sessionsPath)},
		})
		return
	case c.path == sessionsPath && c.r.Method == http.MethodPost && !c.s.cfg.NoSessions:
		c.login()
		return
	case !c.authenticate(), c.serveSensors():
		return
	}
	id, isSession := strings.CutPrefix(c.path, sessionsPath+"/")
	switch {
	case c.path == systemsPath:
		c.requireMethod(http.MethodGet, c.systems)
	case c.path == systemPath:
		c.getOrPatch(c.system, c.patchLight)
	case c.path == resetPath:
		c.requireMethod(http.MethodPost, c.reset)
	case c.path == infoPath && c.s.cfg.ActionInfo:
		c.requireMethod(http.MethodGet, func() {
			c.send(http.StatusOK, object{
				"@odata.id": infoPath, "@odata.type": "#ActionInfo.v1_1_2.ActionInfo", "Id": "ResetActionInfo", "Name": "Reset Action Info",
				"Parameters": []object{{"Name": "ResetType", "Required": true, "DataType": "String", "AllowableValues": c.s.cfg.ResetTypes}},
			})
		})
	case c.path == chassisPath:
		c.getOrPatch(c.chassis, c.patchLight)
	case c.s.cfg.HideAccounts:
		c.routeRemaining(id, isSession)
	case c.path == accountsPath:
		c.requireMethod(http.MethodGet, c.accounts)
	case strings.HasPrefix(c.path, accountsPath+"/"):
		c.requireMethod(http.MethodGet, func() { c.account(strings.TrimPrefix(c.path, accountsPath+"/")) })
	case strings.HasPrefix(c.path, rolesPath+"/"):
		c.requireMethod(http.MethodGet, func() { c.roleOf(strings.TrimPrefix(c.path, rolesPath+"/")) })
	default:
		c.routeRemaining(id, isSession)
	}
}

// routeRemaining serves sessions and further systems.
func (c *call) routeRemaining(id string, isSession bool) {
	switch {
	case isSession && !c.s.cfg.NoSessions:
		c.requireMethod(http.MethodDelete, func() { c.logout(id) })
	case slices.ContainsFunc(c.s.cfg.Others, func(o string) bool { return c.path == systemsPath+"/"+o }):
		c.requireMethod(http.MethodGet, func() {
			c.send(http.StatusOK, object{"@odata.id": c.path, "@odata.type": "#ComputerSystem.v1_13_0.ComputerSystem", "Id": "other", "Name": "Other", "PowerState": "On"})
		})
	default:
		c.fail(http.StatusNotFound, "Base.1.8.ResourceMissingAtURI")
	}
}

func (c *call) requireMethod(method string, do func()) {
	if c.r.Method != method {
		c.w.Header().Set("Allow", method)
		c.failViolation(http.StatusMethodNotAllowed, "Base.1.8.OperationNotAllowed")
		return
	}
	do()
}

func (c *call) getOrPatch(get, patch func()) {
	if c.r.Method == http.MethodPatch {
		patch()
		return
	}
	c.requireMethod(http.MethodGet, get)
}

func ref(path string) object { return object{"@odata.id": path} }

// authenticate identifies the user by token or password, or responds with 401.
func (c *call) authenticate() bool {
	s := c.s
	s.mu.Lock()
	token := c.r.Header.Get("X-Auth-Token")
	for _, ses := range s.sessions {
		if token != "" && ses.token == token {
			c.user = ses.user
		}
	}
	s.mu.Unlock()
	name, password, basic := c.r.BasicAuth()
	for _, a := range s.cfg.Accounts {
		if a.Name == c.user || basic && token == "" && a.Name == name && a.Password == password {
			c.user, c.role = a.Name, a.Role
			return true
		}
	}
	if !c.s.cfg.NoSessions || !basic {
		c.w.Header().Set("WWW-Authenticate", `Basic realm="redfish"`)
	}
	c.fail(http.StatusUnauthorized, "Base.1.8.NoValidSession")
	return false
}

// login opens a session.
func (c *call) login() {
	var q struct{ UserName, Password *string }
	if !c.read(&q) {
		return
	}
	if q.UserName == nil || q.Password == nil {
		c.failViolation(http.StatusBadRequest, "Base.1.8.PropertyMissing")
		return
	}
	i := slices.IndexFunc(c.s.cfg.Accounts, func(a Account) bool { return a.Name == *q.UserName && a.Password == *q.Password })
	if i < 0 {
		// Quote the password, as real BMCs do.
		c.failWith(http.StatusUnauthorized, "Base.1.8.ResourceAtUriUnauthorized", "While accessing the resource with the password "+*q.Password+", the service received an authorization error.")
		return
	}
	s := c.s
	s.mu.Lock()
	id, token := strconv.Itoa(s.logins+1), newToken()
	full := c.faults.SessionsFull != 0 || len(s.sessions) >= s.cfg.SessionsMax
	if !full {
		s.logins++
		if !c.faults.Forget {
			s.sessions[id] = session{token, *q.UserName}
		}
	}
	s.mu.Unlock()
	if full {
		status := c.faults.SessionsFull
		if status == 0 {
			status = http.StatusServiceUnavailable
		}
		c.fail(status, "Base.1.8.SessionLimitExceeded")
		return
	}
	c.w.Header().Set("X-Auth-Token", token)
	c.w.Header().Set("Location", s.cfg.Base+sessionsPath+"/"+id)
	c.send(http.StatusCreated, object{"@odata.id": sessionsPath + "/" + id, "@odata.type": "#Session.v1_3_0.Session", "Id": id, "Name": "User Session", "UserName": *q.UserName})
}

func (c *call) logout(id string) {
	c.s.mu.Lock()
	ses, ok := c.s.sessions[id]
	if ok && ses.user == c.user {
		delete(c.s.sessions, id)
	}
	c.s.mu.Unlock()
	if !ok {
		c.fail(http.StatusNotFound, "Base.1.8.ResourceMissingAtURI")
		return
	}
	c.w.WriteHeader(http.StatusNoContent)
}

func (c *call) systems() {
	members := []object{ref(systemPath)}
	for _, o := range c.s.cfg.Others {
		members = append(members, ref(systemsPath+"/"+o))
	}
	c.send(http.StatusOK, object{
		"@odata.id": systemsPath, "@odata.type": "#ComputerSystemCollection.ComputerSystemCollection", "Name": "Computer System Collection",
		"Members@odata.count": len(members), "Members": members,
	})
}

// state returns the power state to report. The caller holds s.mu.
func (s *Service) state() any {
	f, since := s.faults, time.Since(s.changed)
	names := map[bool]string{true: "On", false: "Off"}
	switch {
	case f.State == "null":
		return nil
	case f.State != "":
		return f.State
	case s.changed.IsZero():
	case since < f.Lag:
		return names[s.was]
	case since < f.Lag+f.Transition:
		return map[bool]string{true: "PoweringOn", false: "PoweringOff"}[s.on]
	}
	return names[s.on]
}

func (s *Service) tag() string { return fmt.Sprintf(`W/"%d"`, s.etag) }

func (c *call) system() {
	if c.faults.Redirect != "" {
		c.w.Header().Set("Location", c.faults.Redirect)
		c.w.WriteHeader(http.StatusTemporaryRedirect)
		return
	}
	s := c.s
	action := object{"target": resetPath}
	switch {
	case s.cfg.HideResetTypes:
	case s.cfg.ActionInfo:
		action["@Redfish.ActionInfo"] = infoPath
	default:
		action["ResetType@Redfish.AllowableValues"] = s.cfg.ResetTypes
	}
	body := object{
		"@odata.id": systemPath, "@odata.type": "#ComputerSystem.v1_13_0.ComputerSystem", "Id": "1", "Name": "System", "SystemType": "Physical",
		"Status": object{"State": "Enabled", "Health": "OK"}, "Actions": object{"#ComputerSystem.Reset": action},
		"Links": object{"Chassis": []object{ref(chassisPath)}},
	}
	s.mu.Lock()
	if s.uuid != "" {
		body["UUID"] = s.uuid
	}
	body["PowerState"] = s.state()
	tag := s.tag()
	body["@odata.etag"] = tag
	switch s.cfg.Light {
	case LightLocation:
		body["LocationIndicatorActive"] = s.lit != "Off"
	case LightLED, LightLit:
		body["IndicatorLED"] = s.lit
	case LightChassis, LightNone:
	}
	s.mu.Unlock()
	c.w.Header().Set("ETag", tag)
	c.sendSystem(body)
}

// sendSystem sends the system resource with the injected faults applied.
func (c *call) sendSystem(body object) {
	data, _ := json.Marshal(body) // Maps and strings always encode.
	switch {
	case c.faults.Huge:
		data = append(bytes.TrimSuffix(data, []byte("}")), `,"Description":"`+strings.Repeat("x", 2<<20)+`"}`...)
	case c.faults.Truncated:
		data = data[:len(data)/2]
	case c.faults.Rewrite != nil:
		data = c.faults.Rewrite(data)
	}
	c.w.Header().Set("Content-Type", "application/json; charset=utf-8")
	c.w.Header().Set("Content-Length", strconv.Itoa(len(data)))
	if c.faults.Broken {
		data = data[:len(data)/2]
	}
	_, _ = c.w.Write(data)
}

func (c *call) chassis() {
	s := c.s
	body := object{
		"@odata.id": chassisPath, "@odata.type": "#Chassis.v1_15_0.Chassis", "Id": "1", "Name": "Chassis", "ChassisType": "RackMount",
		"PowerState": "On", // the state of the chassis, not of the system
	}
	for _, name := range s.sensorLinks() {
		body[name] = ref(chassisPath + "/" + name)
	}
	s.mu.Lock()
	tag := s.tag()
	if s.cfg.Light == LightChassis {
		body["LocationIndicatorActive"] = s.lit != "Off"
	}
	s.mu.Unlock()
	c.w.Header().Set("ETag", tag)
	c.send(http.StatusOK, body)
}

// patchLight handles a PATCH of the identify light.
func (c *call) patchLight() {
	s := c.s
	var q struct {
		IndicatorLED            *string
		LocationIndicatorActive *bool
	}
	if !c.authorize() || !c.read(&q) {
		return
	}
	onSystem := c.path == systemPath
	location := s.cfg.Light == LightLocation && onSystem || s.cfg.Light == LightChassis && !onSystem
	led := (s.cfg.Light == LightLED || s.cfg.Light == LightLit) && onSystem
	s.mu.Lock()
	tag := s.tag()
	s.mu.Unlock()
	match := c.r.Header.Get("If-Match")
	switch {
	case q.IndicatorLED == nil && q.LocationIndicatorActive == nil:
		c.failViolation(http.StatusBadRequest, "Base.1.8.NoOperation")
	case q.IndicatorLED != nil && !led || q.LocationIndicatorActive != nil && !location:
		c.failViolation(http.StatusBadRequest, "Base.1.8.PropertyUnknown")
	case q.IndicatorLED != nil && (!slices.Contains([]string{"Lit", "Blinking", "Off"}, *q.IndicatorLED) || s.cfg.Light == LightLit && *q.IndicatorLED == "Blinking"):
		c.fail(http.StatusBadRequest, "Base.1.8.PropertyValueNotInList")
	case match == "" && s.cfg.WantMatch:
		c.fail(http.StatusPreconditionRequired, "Base.1.8.PreconditionRequired")
	case match != "" && (match != "*" || s.cfg.WantMatch) && match != tag:
		c.fail(http.StatusPreconditionFailed, "Base.1.8.PreconditionFailed")
	default:
		lit := "Lit"
		if q.IndicatorLED != nil {
			lit = *q.IndicatorLED
		} else if !*q.LocationIndicatorActive {
			lit = "Off"
		}
		s.mu.Lock()
		s.lit = lit
		s.etag++
		s.commands = append(s.commands, "light "+lit)
		s.mu.Unlock()
		if s.cfg.OnIdentify != nil && lit != "Off" {
			s.cfg.OnIdentify()
		}
		c.w.WriteHeader(http.StatusNoContent)
	}
}

// authorize reports whether the user may make changes, and responds with 403 if not.
func (c *call) authorize() bool {
	if c.role == Operator || c.role == Administrator {
		return true
	}
	c.fail(http.StatusForbidden, "Base.1.8.InsufficientPrivilege")
	return false
}

// reset is the action ComputerSystem.Reset.
func (c *call) reset() {
	var q struct{ ResetType *string }
	if !c.authorize() || !c.read(&q) {
		return
	}
	switch {
	case q.ResetType == nil:
		c.failViolation(http.StatusBadRequest, "Base.1.8.ActionParameterMissing")
		return
	case !slices.Contains(c.s.cfg.ResetTypes, *q.ResetType):
		c.failViolation(http.StatusBadRequest, "Base.1.8.ActionParameterNotSupported")
		return
	}
	s := c.s
	s.mu.Lock()
	s.commands = append(s.commands, *q.ResetType)
	off := *q.ResetType == "ForceOff"
	on := *q.ResetType == "On" || *q.ResetType == "ForceOn"
	refused := off && !s.on && c.faults.RejectOff != 0
	ignored := s.faults.Ignore > 0
	if ignored {
		s.faults.Ignore--
	}
	change := !refused && !ignored && (off && s.on || on && !s.on)
	s.mu.Unlock()
	if refused {
		id := c.faults.RejectAs
		if id == "" {
			id = "Base.1.8.ActionNotSupported"
		}
		c.fail(c.faults.RejectOff, id)
		return
	}
	if change {
		if s.cfg.OnPower != nil {
			if err := s.cfg.OnPower(on); err != nil {
				c.fail(http.StatusInternalServerError, "Base.1.8.InternalError")
				return
			}
		}
		s.SetPower(on)
	}
	switch {
	case c.faults.LoseReply:
		panic(http.ErrAbortHandler)
	case c.faults.Async:
		state := c.faults.TaskState
		if state == "" {
			state = "Running"
		}
		c.w.Header().Set("Location", taskPath)
		c.send(http.StatusAccepted, object{"@odata.id": taskPath, "@odata.type": "#Task.v1_5_0.Task", "Id": "1", "Name": "Reset", "TaskState": state, "TaskStatus": "OK"})
	default:
		c.w.WriteHeader(http.StatusNoContent)
	}
}

// read decodes the request body and rejects unknown properties.
func (c *call) read(into any) bool {
	d := json.NewDecoder(io.LimitReader(c.r.Body, bodyMax))
	d.DisallowUnknownFields()
	if err := d.Decode(into); err != nil {
		id := "Base.1.8.MalformedJSON"
		if strings.Contains(err.Error(), "unknown field") {
			id = "Base.1.8.PropertyUnknown"
		}
		c.failViolation(http.StatusBadRequest, id)
		return false
	}
	return true
}

func (c *call) send(status int, body object) {
	data, _ := json.Marshal(body) // Maps and strings always encode.
	c.w.Header().Set("Content-Type", "application/json; charset=utf-8")
	c.w.WriteHeader(status)
	_, _ = c.w.Write(data)
}

// failViolation fails the request and records it as a violation of the standard.
func (c *call) failViolation(status int, id string) {
	c.s.mu.Lock()
	c.s.violations = append(c.s.violations, fmt.Sprintf("%s %s: %d %s", c.r.Method, c.r.URL.Path, status, id))
	c.s.mu.Unlock()
	c.fail(status, id)
}

func (c *call) fail(status int, id string) { c.failWith(status, id, "The request failed.") }

func (c *call) failWith(status int, id, text string) {
	c.send(status, object{"error": object{
		"code": "Base.1.8.GeneralError", "message": "A general error has occurred. See ExtendedInfo.",
		"@Message.ExtendedInfo": []object{{"@odata.type": "#Message.v1_1_1.Message", "MessageId": id, "Message": text, "Severity": "Critical", "Resolution": "None."}},
	}})
}
