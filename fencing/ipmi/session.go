package ipmi

import (
	"context"
	"crypto/rand"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"net"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/bougou/go-ipmi/pkg/command/app"
	"github.com/bougou/go-ipmi/pkg/crypto"
	"github.com/bougou/go-ipmi/pkg/protocol"
	"github.com/bougou/go-ipmi/pkg/rmcpplus"
	"github.com/bougou/go-ipmi/pkg/types"

	"github.com/haven-ha/haven/fencing"
)

const (
	packetMax      = 1024
	rmcpHeader     = 4    // bytes before the session header
	sessionHeader  = 12   // bytes of the RMCP+ session header
	trailerNext    = 0x07 // "next header" of the session trailer
	remoteConsole  = 0x81 // our software id
	nameOnlyLookup = 0x10 // users are looked up by name alone
	// commandsMax bounds the commands of a session, so that no request
	// sequence number is used twice in it and no reply can be replayed.
	commandsMax = 60
	// sensorSequences is how many sequence numbers are left above commandsMax; see askAboutSensors.
	sensorSequences = 3
)

// errNoResponse is returned when no valid response arrives within the packet
// timeout. A new session may succeed.
var errNoResponse = fmt.Errorf("%w within the timeout", fencing.ErrUnreachable)

// errSuite is returned when the device does not support a cipher suite.
var errSuite = fmt.Errorf("%w: cipher suite", fencing.ErrUnsupported)

// suite is one cipher suite of IPMI 2.0 in terms of its algorithms.
type suite struct {
	id    types.CipherSuiteID
	auth  types.AuthAlg
	integ types.IntegrityAlg
	crypt types.CryptAlg
	// anyPrivilege leaves the privilege out of the Open Session request. It is the second choice: some
	// devices derive their keys from the privilege in that request, but others tie a suite to one privilege.
	anyPrivilege bool
}

// refusedProposal is a refused Open Session request. No user has been named yet, so another proposal cannot
// lock an account. Devices refuse a suite with all kinds of status codes.
type refusedProposal struct{ error }

func (r refusedProposal) Unwrap() error { return r.error }

// knownSuite returns a supported cipher suite: 17 (SHA-256), or 3 (SHA-1) for older
// BMCs. Both authenticate and encrypt. Suite 0 does neither and is not supported.
func knownSuite(id int) (suite, bool) {
	switch id {
	case 17:
		return suite{17, types.AuthAlg_HMAC_SHA256, types.IntegrityAlg_HMAC_SHA256_128, types.CryptAlg_AES_CBC_128, false}, true
	case 3:
		return suite{3, types.AuthAlg_HMAC_SHA1, types.IntegrityAlg_HMAC_SHA1_96, types.CryptAlg_AES_CBC_128, false}, true
	}
	return suite{}, false
}

// credentials holds the login parameters. The session does not keep them.
type credentials struct {
	username string
	password string
	kg       []byte // BMC key for two-key logins, or nil

	administrator, intel20 bool // see Config
}

func (c credentials) privilege() types.PrivilegeLevel {
	if c.administrator {
		return types.PrivilegeLevelAdministrator
	}
	return types.PrivilegeLevelOperator
}

// session is one RMCP+ session on its own socket, used by one goroutine at a time.
// It uses go-ipmi's codecs and key derivation, but not its client, which does not check the
// session sequence numbers of replies: one replayed datagram could report a running host
// as off. See docs/dev/decisions/0003-own-ipmi-session.md.
type session struct {
	conn    net.Conn
	timeout time.Duration // of one exchange
	suite   suite

	consoleID, bmcID uint32
	guid             [16]byte // of the managed system, authenticated
	k1, k2           []byte
	sequence         uint32
	requests         uint8
	sensorRequests   uint
	slowest          time.Duration // longest response time so far
	buf              [packetMax]byte

	wantedSoon        bool // the present call asks to keep the session, even if its login was quick
	opened            time.Time
	loginTook         time.Duration
	credentialsDigest [sha256.Size]byte // digest of the credentials
}

// open runs the RMCP+ handshake. It never retransmits: a second RAKP 1 would make
// the device generate new secrets, which would look like a wrong password. After
// a lost packet the caller starts a new session instead.
func open(ctx context.Context, conn net.Conn, s suite, cred credentials, timeout time.Duration) (*session, error) {
	ses := &session{conn: conn, timeout: timeout, suite: s}
	var random [20]byte
	if _, err := rand.Read(random[:]); err != nil {
		return nil, fmt.Errorf("generate session IDs: %w", err)
	}
	ses.consoleID = binary.LittleEndian.Uint32(random[:4]) | 1
	consoleRand := [16]byte(random[4:])
	if err := ses.openSession(ctx, cred.privilege()); err != nil {
		return nil, err
	}
	kuid := crypto.PadPassword20([]byte(cred.password))
	role := uint8(nameOnlyLookup) | uint8(cred.privilege())
	name, role3 := cred.username, role
	if cred.intel20 { // RAKP 3 alone has the name without padding, and the role without the lookup bit.
		name += strings.Repeat("\x00", usernameMax-len(name))
		role3 &^= nameOnlyLookup
	}
	bmcRand, err := ses.rakp12(ctx, consoleRand, role, name, kuid)
	if err != nil {
		return nil, err
	}
	sikKey := kuid
	if len(cred.kg) > 0 {
		sikKey = cred.kg
	}
	sik, k1, k2, err := crypto.DeriveSessionKeys(s.auth, consoleRand[:], bmcRand[:], role, name, sikKey)
	if err != nil {
		return nil, fmt.Errorf("derive session keys: %w", err)
	}
	ses.k1, ses.k2 = k1, k2
	if err := ses.rakp34(ctx, consoleRand, bmcRand, role3, cred.username, kuid, sik); err != nil {
		ses.sendClose() // The session may be open, with only the response lost.
		return nil, err
	}
	// A session may start with User privilege, but power control needs Operator. Requesting
	// it in every session reveals a misconfigured account before an outage does.
	if err := ses.raisePrivilege(ctx, cred.privilege()); err != nil {
		ses.close(ctx)
		return nil, err
	}
	return ses, nil
}

func (s *session) raisePrivilege(ctx context.Context, level types.PrivilegeLevel) error {
	data, err := s.command(ctx, &app.SetSessionPrivilegeLevelRequest{PrivilegeLevel: level})
	switch {
	case err == nil && len(data) > 0 && data[0]&0x0f >= byte(types.PrivilegeLevelOperator):
		return nil
	case err == nil:
		return fmt.Errorf("set privilege: %w: a lower one was granted", fencing.ErrPrivilege)
	case errors.Is(err, fencing.ErrUnreachable), errors.Is(err, fencing.ErrBusy), ctx.Err() != nil:
		return err
	}
	if errors.Is(err, fencing.ErrPrivilege) {
		return fmt.Errorf("set privilege: %w", err)
	}
	return fmt.Errorf("set privilege: %w: %w", fencing.ErrPrivilege, err)
}

func (s *session) openSession(ctx context.Context, level types.PrivilegeLevel) error {
	const tag = 1
	auth, integ, crypt := rmcpplus.NewAlgorithmPayloads(s.suite.auth, s.suite.integ, s.suite.crypt)
	req := rmcpplus.OpenSessionRequest{
		MessageTag:             tag,
		RemoteConsoleSessionID: s.consoleID,
		AuthenticationPayload:  auth,
		IntegrityPayload:       integ,
		ConfidentialityPayload: crypt,
	}
	if !s.suite.anyPrivilege {
		req.RequestedMaximumPrivilegeLevel = level
	}
	var res rmcpplus.OpenSessionResponse
	if err := s.handshakeStep(ctx, types.PayloadTypeRmcpOpenSessionRequest, tag, req.Pack(), res.Unpack); err != nil {
		if errors.Is(err, fencing.ErrUnsupported) || errors.Is(err, fencing.ErrAuth) {
			err = refusedProposal{err}
		}
		return fmt.Errorf("open session with suite %d: %w", s.suite.id, err)
	}
	// Reject other algorithms than those proposed, so that neither the device nor a
	// man in the middle can downgrade the session.
	if types.AuthAlg(res.AuthAlg) != s.suite.auth || types.IntegrityAlg(res.IntegrityAlg) != s.suite.integ ||
		types.CryptAlg(res.CryptAlg) != s.suite.crypt || res.ManagedSystemSessionID == 0 {
		return fmt.Errorf("open session: %w %d was requested, but the BMC chose other algorithms", errSuite, s.suite.id)
	}
	s.bmcID = res.ManagedSystemSessionID
	return nil
}

func (s *session) rakp12(ctx context.Context, consoleRand [16]byte, role uint8, username string, kuid []byte) ([16]byte, error) {
	const tag = 2
	req := rmcpplus.RAKPMessage1{
		MessageTag:                     tag,
		ManagedSystemSessionID:         s.bmcID,
		RemoteConsoleRandomNumber:      consoleRand,
		NameOnlyLookup:                 true,
		RequestedMaximumPrivilegeLevel: types.PrivilegeLevel(role &^ nameOnlyLookup),
		UsernameLength:                 uint8(len(username)),
		Username:                       []byte(username),
	}
	res := rmcpplus.RAKPMessage2{AuthAlg: s.suite.auth}
	if err := s.handshakeStep(ctx, types.PayloadTypeRAKPMessage1, tag, req.Pack(), res.Unpack); err != nil {
		s.abort(types.RmcpStatusCodeInvalidSessionID)
		return [16]byte{}, fmt.Errorf("log in: %w", err)
	}
	want, err := crypto.RAKP2AuthCode(s.suite.auth, s.consoleID, s.bmcID, consoleRand[:],
		res.ManagedSystemRandomNumber[:], res.ManagedSystemGUID[:], role, username, kuid)
	if err != nil {
		return [16]byte{}, fmt.Errorf("log in: %w", err)
	}
	if len(want) == 0 || !crypto.Equal(want, res.KeyExchangeAuthenticationCode) {
		// The password is wrong. Aborting frees the device's session slot. No other
		// suite is tried, because that would be a second failed login.
		s.abort(types.RmcpStatusCodeInvalidIntegrityCheckValue)
		return [16]byte{}, fmt.Errorf("log in: %w: wrong user name or password", fencing.ErrAuth)
	}
	s.guid = res.ManagedSystemGUID
	return res.ManagedSystemRandomNumber, nil
}

func (s *session) rakp34(ctx context.Context, consoleRand, bmcRand [16]byte, role uint8, username string, kuid, sik []byte) error {
	const tag = 3
	code, err := crypto.RAKP3AuthCode(s.suite.auth, bmcRand[:], s.consoleID, role, username, kuid)
	if err != nil {
		return fmt.Errorf("log in: %w", err)
	}
	req := rmcpplus.RAKPMessage3{MessageTag: tag, ManagedSystemSessionID: s.bmcID, KeyExchangeAuthenticationCode: code}
	res := rmcpplus.RAKPMessage4{AuthAlg: s.suite.auth}
	if err := s.handshakeStep(ctx, types.PayloadTypeRAKPMessage3, tag, req.Pack(), res.Unpack); err != nil {
		return fmt.Errorf("log in: %w", err)
	}
	want, err := crypto.RAKP4ICV(s.suite.auth, consoleRand[:], s.bmcID, s.guid[:], sik)
	if err != nil {
		return fmt.Errorf("log in: %w", err)
	}
	if len(want) == 0 || !crypto.Equal(want, res.IntegrityCheckValue) {
		return fmt.Errorf("log in: %w: the BMC's integrity check value is wrong; is a BMC key (K_g) set?", fencing.ErrAuth)
	}
	return nil
}

// sendClose sends Close Session without waiting for the response.
func (s *session) sendClose() {
	req := &app.CloseSessionRequest{SessionID: s.bmcID}
	if packet, err := s.nextPacket(req); err == nil {
		_, _ = s.conn.Write(packet)
	}
}

// abort cancels a handshake as the specification prescribes, with an error status
// in RAKP 3. It does not wait for a response.
func (s *session) abort(code types.RmcpStatusCode) {
	req := rmcpplus.RAKPMessage3{MessageTag: 3, RmcpStatusCode: code, ManagedSystemSessionID: s.bmcID}
	_, _ = s.conn.Write(protocol.BuildRMCPPlusPacket(uint8(types.PayloadTypeRAKPMessage3), 0, 0, 0, req.Pack()))
}

// handshakeStep sends one handshake message and waits for a refusal, or for a response
// that has the matching type and tag and that unpack accepts. Late responses to
// earlier messages are ignored. Some devices truncate a refusal after its status,
// and OpenBMC refuses an unknown user with tag 0.
func (s *session) handshakeStep(ctx context.Context, t types.PayloadType, tag uint8, payload []byte, unpack func([]byte) error) error {
	packet := protocol.BuildRMCPPlusPacket(uint8(t), 0, 0, 0, payload)
	status := types.RmcpStatusCodeNoErrors
	err := s.exchange(ctx, packet, s.timeout, func(p []byte) bool {
		if !isRMCPPlus(p) {
			return false
		}
		if len(p)+1 == rmcpHeader+sessionHeader+int(binary.LittleEndian.Uint16(p[14:])) {
			// Some Supermicro devices count one byte too many. A code that is cut short still fails.
			p = slices.Clone(p)
			binary.LittleEndian.PutUint16(p[14:], uint16(len(p)-rmcpHeader-sessionHeader))
		}
		id, _, kind, flags, body, ok := protocol.ParseRMCPPlusHeader(p)
		if !ok || id != 0 || flags&^0x3f != 0 || kind != uint8(t)+1 || len(body) < 2 {
			return false
		}
		status = types.RmcpStatusCode(body[1])
		if status != types.RmcpStatusCodeNoErrors {
			return (body[0] == tag || body[0] == 0) && (len(body) < 8 || s.hasOwnID(body))
		}
		return body[0] == tag && len(body) >= 8 && s.hasOwnID(body) && unpack(body) == nil
	})
	if err == nil && status != types.RmcpStatusCodeNoErrors {
		return statusError(status)
	}
	return err
}

// hasOwnID reports whether a handshake response carries this session's ID. A refusal
// may carry zero instead.
func (s *session) hasOwnID(body []byte) bool {
	id := binary.LittleEndian.Uint32(body[4:8])
	return id == s.consoleID || (id == 0 && body[1] != 0)
}

// nextPacket builds the packet of the session's next command.
func (s *session) nextPacket(req request) ([]byte, error) {
	if s.requests >= commandsMax {
		return nil, errors.New("session has reached its command limit")
	}
	s.requests++
	return s.packet(req, s.requests, 0)
}

// packet builds the packet of a request with the given request sequence number, for one of the BMC's logical units.
func (s *session) packet(req request, number, lun uint8) ([]byte, error) {
	s.sequence++
	msg := types.IPMIRequest{
		ResponderAddr:     protocol.BMCAddr,
		NetFn:             req.Command().NetFn,
		RequesterAddr:     remoteConsole,
		ResponderLUN:      lun,
		RequesterSequence: number,
		Command:           req.Command().ID,
		CommandData:       req.Pack(),
	}
	msg.ComputeChecksum()
	return s.seal(msg.Pack())
}

// seal encrypts a message and adds the session header and trailer.
func (s *session) seal(plain []byte) ([]byte, error) {
	iv := make([]byte, 16)
	if _, err := rand.Read(iv); err != nil {
		return nil, fmt.Errorf("generate initialization vector: %w", err)
	}
	body, err := crypto.EncryptAESPayload(plain, s.k2, iv)
	if err != nil {
		return nil, fmt.Errorf("encrypt: %w", err)
	}
	flags := types.PayloadFlagEncrypted | types.PayloadFlagAuthenticated
	p := protocol.BuildRMCPPlusPacket(uint8(types.PayloadTypeIPMI), flags, s.bmcID, s.sequence, body)
	pad := types.IntegrityPadLen(sessionHeader, len(body))
	for range pad {
		p = append(p, 0xff)
	}
	p = append(p, byte(pad), trailerNext)
	code, err := crypto.SessionIntegrityAuthCode(s.suite.integ, p[rmcpHeader:], s.k1, "")
	if err != nil {
		return nil, fmt.Errorf("sign: %w", err)
	}
	return append(p, code...), nil
}

// unseal returns the message in a packet if the packet is authentic. It verifies
// the packet before decrypting it, and does not panic on malformed input.
func (s *session) unseal(p []byte) ([]byte, bool) {
	if !isRMCPPlus(p) {
		return nil, false
	}
	id, _, kind, flags, body, ok := protocol.ParseRMCPPlusHeader(p)
	both := types.PayloadFlagEncrypted | types.PayloadFlagAuthenticated
	if !ok || id != s.consoleID || kind != uint8(types.PayloadTypeIPMI) || flags&both != both {
		return nil, false
	}
	n, _ := crypto.IntegrityAuthCodeLen(s.suite.integ)
	signed := len(p) - n
	if n == 0 || signed < rmcpHeader+sessionHeader+len(body)+2 {
		return nil, false
	}
	want, err := crypto.SessionIntegrityAuthCode(s.suite.integ, p[rmcpHeader:signed], s.k1, "")
	if err != nil || !crypto.Equal(want, p[signed:]) {
		return nil, false
	}
	if len(body) < 32 || len(body)%16 != 0 {
		return nil, false
	}
	plain, err := crypto.DecryptAESPayload(body, s.k2)
	return plain, err == nil
}

func isRMCPPlus(p []byte) bool {
	return len(p) >= rmcpHeader+sessionHeader && p[0] == types.RmcpVersion && p[3]&0x1f == 0x07 && p[4] == byte(types.AuthTypeRMCPPlus)
}

// exchange sends a packet once and reads until accept returns true, the timeout
// expires or ctx ends. The caller must bind ctx to the socket, so that
// cancellation interrupts the read.
func (s *session) exchange(ctx context.Context, packet []byte, timeout time.Duration, accept func([]byte) bool) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	if err := s.conn.SetReadDeadline(time.Now().Add(timeout)); err != nil {
		return fmt.Errorf("set deadline: %w", err)
	}
	if err := ctx.Err(); err != nil {
		return err // The new deadline may have overwritten the one that bind set.
	}
	sent := time.Now()
	if _, err := s.conn.Write(packet); err != nil {
		return fmt.Errorf("send: %w: %w", fencing.ErrUnreachable, err)
	}
	for {
		n, err := s.conn.Read(s.buf[:])
		switch {
		case err == nil:
			if accept(s.buf[:n]) {
				s.slowest = max(s.slowest, time.Since(sent))
				return nil
			}
		case ctx.Err() != nil:
			return ctx.Err()
		case errors.Is(err, os.ErrDeadlineExceeded):
			return errNoResponse
		default:
			return fmt.Errorf("receive: %w: %w", fencing.ErrUnreachable, err)
		}
	}
}

// close logs out, which frees the device's session slot. It has its own short
// timeout, because ctx may already have expired.
func (s *session) close(ctx context.Context) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), closeTimeout)
	defer cancel()
	s.timeout = min(s.timeout, closeTimeout)
	_, _ = s.command(ctx, &app.CloseSessionRequest{SessionID: s.bmcID})
}

// statusError maps a handshake status code to a fencing error.
func statusError(c types.RmcpStatusCode) error {
	var kind error
	switch c {
	case types.RmcpStatusCodeNoErrors, types.RmcpStatusCodeInvalidPayloadType:
		kind = fencing.ErrUnsupported
	case types.RmcpStatusCodeNoResToCreateSess, types.RmcpStatusCodeNoResToCreateSessAtRole:
		kind = fencing.ErrBusy
	case types.RmcpStatusCodeInvalidSessionID, types.RmcpStatusCodeInactiveSessionID:
		kind = fencing.ErrBusy // The BMC dropped the half-open session to make room.
	case types.RmcpStatusCodeInvalidRole, types.RmcpStatusCodeUnauthorizedRoleOfPriLevel:
		kind = fencing.ErrPrivilege
	case types.RmcpStatusCodeInvalidNameLength, types.RmcpStatusCodeUnauthorizedName,
		types.RmcpStatusCodeUnauthorizedGUID, types.RmcpStatusCodeInvalidIntegrityCheckValue:
		kind = fencing.ErrAuth
	case types.RmcpStatusCodeInvalidAuthAlg, types.RmcpStatusCodeInvalidIntegrityAlg,
		types.RmcpStatusCodeNoMatchingAuthPayload, types.RmcpStatusCodeNoMatchingIntegrityPayload,
		types.RmcpStatusCodeInvalidConfidentAlg, types.RmcpStatusCodeNoCipherSuiteMatch, types.RmcpStatusCodeIllegalParameter:
		kind = errSuite
	default: // vendor-specific code
		kind = fencing.ErrUnsupported
	}
	return fmt.Errorf("%w: status %#02x, %s", kind, uint8(c), c)
}

// completionError maps a command's completion code to a fencing error.
func completionError(c types.CompletionCode) error {
	// Most of the hundred codes belong to other commands.
	//exhaustive:ignore
	switch c {
	case types.CodeNodeBusy, types.CodeProcessTimeout, types.CodeOutOfSpace, types.CodeCannotProvideResponse,
		types.CodeCannotProvideResponseFirmwareUpdate, types.CodeCannotProvideResponseBMCInitialize,
		types.CodeUnspecifiedError:
		return fmt.Errorf("%w: %w", fencing.ErrBusy, c)
	case types.CodeInsufficientPrivilege:
		return fmt.Errorf("%w: %w", fencing.ErrPrivilege, c)
	case types.CodeNotSupported:
		return fmt.Errorf("%w: %w", fencing.ErrRejected, c)
	case types.CodeInvalidCommand, types.CodeInvalidCommandForLUN, types.CodeParameterOutOfRange,
		types.CodeRequestDataFieldInvalid, types.CodeIllegalCommand, types.CodeSubFnDisabled:
		return fmt.Errorf("%w: %w", fencing.ErrUnsupported, c)
	}
	return c
}
