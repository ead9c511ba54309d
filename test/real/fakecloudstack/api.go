package fakecloudstack

import (
	"crypto/hmac"
	"crypto/sha1"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"
)

// The keys of the root administrator. APIKey has the characters whose encoding differs between
// languages, and may be followed by a tilde.
const (
	APIKey    = "Key *with+odd/ch&rs=é"
	SecretKey = "S3cret-key"
)

type object = map[string]any

func refusal(status int, text string) (int, object) {
	return status, object{"errorcode": status, "errortext": text}
}

// commands returns the parameters that are modelled, from each command's class.
func commands() map[string]string {
	const pages, vms = " page pagesize", "id hostid listall projectid page pagesize"
	all := map[string]string{
		"listApis": "", "listHosts": "type name" + pages, "listAsyncJobs": pages, "queryAsyncJobResult": "jobid",
		"listConfigurations": "name clusterid zoneid",
		"reconnectHost":      "id", "declareHostAsDegraded": "id", "cancelHostAsDegraded": "id",
		"listVirtualMachines": "ids " + vms, "listRouters": vms, "listInternalLoadBalancerVMs": vms, "listSystemVms": "id hostid" + pages,
	}
	for _, kind := range []string{User, Router, System, Balancer} {
		all["start"+kind], all["stop"+kind] = "id", "id forced"
	}
	return all
}

// ServeHTTP answers at /client/api. It rejects unknown parameters, which CloudStack ignores.
func (s *Server) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if r.URL.Path != "/client/api" || r.ParseForm() != nil {
		fmt.Fprint(w, "<html>the web interface</html>")
		return
	}
	var status int
	var body object
	command := r.Form.Get("command")
	s.Do(func() { status, body = s.answer(command, r.Method, r.Form) })
	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(status)
	_ = json.NewEncoder(w).Encode(object{strings.ToLower(command) + "response": body})
}

func (s *Server) answer(command, method string, form url.Values) (int, object) {
	own, exists := commands()[command]
	if !signed(form) {
		return refusal(401, "unable to verify user credentials and/or request signature")
	}
	if !exists || slices.Contains(s.Denied, command) { // ApiServer.commandAvailable
		return refusal(432, "The API ["+command+"] does not exist or is not available for the account")
	}
	known := strings.Fields("command apikey response signature signatureversion expires " + own)
	for name := range form {
		if !slices.Contains(known, strings.ToLower(name)) {
			return refusal(431, "Unknown parameter "+name)
		}
	}
	// The ID of a removed VM is still valid (ParamProcessWorker.translateUuidToInternalId).
	for id := range strings.SplitSeq(form.Get("id")+form.Get("ids")+form.Get("jobid"), ",") {
		if id != "" && s.Host(id) == nil && s.VM(id) == nil && s.job(id) == nil {
			return refusal(431, "Invalid parameter id value="+id+" due to incorrect long value format, or entity does not exist")
		}
	}
	switch {
	case command == "queryAsyncJobResult": // It finds finished jobs too (ApiResponseHelper.queryJobResult).
		return http.StatusOK, s.job(form.Get("jobid")).view()
	case strings.HasPrefix(command, "list"):
		return s.list(command, form)
	case method != http.MethodPost:
		return refusal(405, "this command needs POST")
	}
	return http.StatusOK, s.submit(command, form)
}

// signed checks a request as ApiServer.verifyRequest does: it encodes the decoded values again, as Java does.
func signed(form url.Values) bool {
	var pairs []string
	expires := false
	for _, name := range slices.Sorted(maps.Keys(form)) {
		if name == "signature" {
			continue
		}
		expires = expires || strings.EqualFold(name, "signatureversion") && form.Get(name) == "3"
		var value strings.Builder
		for _, b := range []byte(form.Get(name)) {
			if b >= 'a' && b <= 'z' || b >= 'A' && b <= 'Z' || b >= '0' && b <= '9' || strings.IndexByte(".-*_", b) >= 0 {
				value.WriteByte(b)
			} else {
				fmt.Fprintf(&value, "%%%02X", b)
			}
		}
		pairs = append(pairs, name+"="+value.String())
	}
	mac := hmac.New(sha1.New, []byte(SecretKey))
	mac.Write([]byte(strings.ToLower(strings.Join(pairs, "&"))))
	until, err := time.Parse("2006-01-02T15:04:05-0700", form.Get("expires"))
	return expires && err == nil && until.After(time.Now()) && strings.TrimSuffix(form.Get("apiKey"), "~") == APIKey &&
		form.Get("signature") == base64.StdEncoding.EncodeToString(mac.Sum(nil))
}
