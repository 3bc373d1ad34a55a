using System.Buffers;
using System.IO.Pipelines;
using System.Net;
using System.Text.Json;
using System.Text.Json.Serialization.Metadata;
using Flotilla.Contracts.Http;
using Flotilla.Machines.Connections;
using Flotilla.Node;
using Flotilla.Node.Access;
using Microsoft.AspNetCore.Http;
using Microsoft.AspNetCore.Http.Features;

namespace Flotilla.Server.Http;

/// <summary>
/// One request and its answer. HTTP/1.1 has one at a time, so each connection creates the object once and reuses it. It uses the
/// server's features directly, without an <c>HttpContext</c>.
/// </summary>
internal sealed class HttpExchange
{
    /// <summary>
    /// An answer up to this length stays in the connection's buffer until the request ends. Then it is sent with its headers in one packet.
    /// </summary>
    private const int MaxUnflushedBytes = 32 << 10;

    private IFeatureCollection _features = null!;
    private IHttpRequestFeature _request = null!;
    private IHttpResponseFeature _response = null!;
    private Intake.Permit _permit;

    /// <summary>The connection, for the count of open connections.</summary>
    public OpenConnection? Connection { get; private set; }

    /// <summary>How the connection is secured.</summary>
    public ConnectionSecurity Security { get; private set; } = null!;

    /// <summary>
    /// The sender of the request; null if access control is off. Until the request is authenticated, this is the sender of the connection's
    /// previous request.
    /// </summary>
    public Caller? Caller { get; set; }

    /// <summary>Checks the permissions of <see cref="Caller"/>; null if access control is off.</summary>
    public Authorizer? Authorizer { get; set; }

    /// <summary>Traces the connection's requests; null until the process serves.</summary>
    public HttpTrace? Trace { get; set; }

    /// <summary>The route, once known.</summary>
    public Route Route { get; set; } = Routes.Unknown;

    /// <summary>What a change of the cluster is about, for the audit log; null for all other requests.</summary>
    public string? AuditSubject { get; set; }

    /// <summary>The method.</summary>
    public Verbs Verb { get; private set; }

    /// <summary>When the request arrived, in the unit of <see cref="Machine"/>.</summary>
    public long StartedAt { get; private set; }

    /// <summary>The status of the answer; 0 while there is none.</summary>
    public int Status { get; private set; }

    /// <summary>The listener has refused the request because there are too many. The gateway counts its own refusals.</summary>
    public bool WasRefusedAsOverloaded { get; private set; }

    /// <summary>The request's permit, which counts it as in flight and holds the memory for its body or a large response.</summary>
    public ref Intake.Permit Permit => ref _permit;

    /// <summary>The method's token.</summary>
    public string Method => _request.Method;

    /// <summary>The raw target.</summary>
    public string RawTarget => _features.Get<IHttpRequestFeature>()!.RawTarget;

    /// <summary>The request's headers.</summary>
    public IHeaderDictionary Headers => _request.Headers;

    /// <summary>The answer's headers.</summary>
    public IHeaderDictionary ResponseHeaders => _response.Headers;

    /// <summary>The request's body.</summary>
    public PipeReader Body => _features.Get<IRequestBodyPipeFeature>()!.Reader;

    /// <summary>True once the client is gone.</summary>
    public bool ClientIsGone => _features.Get<IHttpRequestLifetimeFeature>()?.RequestAborted.IsCancellationRequested == true;

    /// <summary>The client's address; null if unknown.</summary>
    public IPAddress? ClientAddress => _features.Get<IHttpConnectionFeature>()?.RemoteIpAddress;

    /// <summary>The client's port; 0 if unknown.</summary>
    public int ClientPort => _features.Get<IHttpConnectionFeature>()?.RemotePort ?? 0;

    /// <summary>Cancelled when the client disconnects.</summary>
    public CancellationToken Gone => _features.Get<IHttpRequestLifetimeFeature>()?.RequestAborted ?? CancellationToken.None;

    /// <summary>Prepares for the next request of the connection.</summary>
    public void Begin(IFeatureCollection features, Intake.Permit permit, long startedAt)
    {
        _permit = permit;
        _features = features;
        Connection ??= features.Get<OpenConnection>();
        Security ??= features.Get<ConnectionSecurity>() ?? new ConnectionSecurity();
        _request = features.Get<IHttpRequestFeature>()!;
        _response = features.Get<IHttpResponseFeature>()!;
        Route = Routes.Unknown;
        Verb = VerbNames.Parse(_request.Method);
        StartedAt = startedAt;
        Status = 0;
        AuditSubject = null;
        WasRefusedAsOverloaded = false;
    }

    /// <summary>Why the caller may not use the route; null if it may. The gateway decides about keys.</summary>
    public AuthRefusal? CheckPermissions(Authorizer authorizer)
    {
        var what = $"{Method} {Route.Template}";
        return Route.Permission switch
        {
            RoutePermission.Open => null,
            RoutePermission.AllRecords => authorizer.Check(Caller, isWrite: true, [], what),
            RoutePermission.Backup => authorizer.Check(Caller!, PermissionKind.Backup, what),
            RoutePermission.Operate => authorizer.Check(Caller!, PermissionKind.Operate, what),
            RoutePermission.Admin or RoutePermission.ManageUsers => authorizer.Check(Caller!, PermissionKind.Admin, what),
            _ => authorizer.Check(Caller!, permission: null, what),
        };
    }

    /// <summary>
    /// Whether the caller has lost the permission for the route since the request began. This is checked again because a client can keep a
    /// request open for as long as it likes.
    /// </summary>
    public bool HasLostPermissions()
    {
        if (Authorizer is not { } authorizer || Caller is not { } previousCaller)
        {
            return false;
        }

        // With `--auth log`, a failed check only writes to the audit log. An unchanged caller is not checked again in that mode, so that
        // the same line is not logged repeatedly.
        Caller = authorizer.Renew(previousCaller);
        var mustCheck = authorizer.Mode == AuthMode.On || Caller != previousCaller;
        return mustCheck && CheckPermissions(authorizer) is not null;
    }

    /// <summary>Refuses the request if <see cref="HasLostPermissions"/>. Call this when the body has been read.</summary>
    /// <exception cref="BadHttpRequestException">The request gets 401 or 403.</exception>
    public void ThrowIfPermissionsAreLost()
    {
        if (HasLostPermissions())
        {
            throw new BadHttpRequestException(
                "The caller's permissions expired or were revoked while the body arrived.", Caller!.Identity is null ? 401 : 403);
        }
    }

    /// <summary>
    /// Marks the response as waiting for the client to read it, until the result is disposed. If the client reads nothing while other
    /// requests need the memory that this response has reserved, the client is disconnected. Null if no memory is reserved.
    /// </summary>
    public IDisposable? AwaitClient() => _permit.Bytes == 0 ? null : _permit.AwaitClient(Abort);

    /// <summary>
    /// Whether a write has failed because its pipe returned no buffer, as the pipe of a closed connection does. That can happen before
    /// <see cref="ClientIsGone"/> becomes true.
    /// </summary>
    public static bool IsWriteToClosedConnection(Exception failure) => failure is ArgumentOutOfRangeException { ParamName: "writer" };

    /// <summary>Sends a complete body. It is no error if the client is gone.</summary>
    public Task Send(int status, string contentType, ReadOnlySpan<byte> body)
    {
        SetHeaders(status, contentType, body.Length);
        if (Verb == Verbs.Head)
        {
            return Task.CompletedTask;
        }

        // With the headers in the connection's buffer, the body is written behind them without another copy.
        var output = _features.Get<IHttpResponseBodyFeature>()!;
        var started = output.StartAsync();
        if (!started.IsCompletedSuccessfully)
        {
            return SendLater(started, output.Writer, body.ToArray());
        }

        try
        {
            output.Writer.Write(body);
        }
        catch (ArgumentOutOfRangeException e) when (IsWriteToClosedConnection(e))
        {
            return Task.CompletedTask;
        }

        return body.Length <= MaxUnflushedBytes ? Task.CompletedTask : Flush(output.Writer);
    }

    /// <summary>Sends the JSON in this thread's scratch buffer.</summary>
    public Task Send(int status, JsonScratch json) => Send(status, "application/json", json.Written);

    /// <summary>Sends a document.</summary>
    public Task Send<T>(int status, T document, JsonTypeInfo<T> type)
    {
        var json = JsonScratch.Begin(out var writer);
        JsonSerializer.Serialize(writer, document, type);
        return Send(status, json);
    }

    /// <summary>Sends a long record.</summary>
    public async Task Send(string contentType, LongRecord record)
    {
        _response.Headers.ContentLength = record.Length;
        var output = await Begin(200, contentType);
        using var waitingForClient = AwaitClient();
        try
        {
            if (Verb != Verbs.Head && await record.WriteAsync(output))
            {
                await output.FlushAsync();
            }
        }
        catch (ArgumentOutOfRangeException e) when (IsWriteToClosedConnection(e))
        {
            // Nobody would read the rest.
        }
    }

    /// <summary>
    /// Begins an answer of unknown length, which the caller writes. If the caller can't finish it, call <see cref="Abort"/>.
    /// </summary>
    public async Task<PipeWriter> Begin(int status, string contentType)
    {
        SetStatus(status);
        _response.Headers.ContentType = contentType;
        var output = _features.Get<IHttpResponseBodyFeature>()!;
        await output.StartAsync();
        return output.Writer;
    }

    /// <summary>Aborts the connection, so that the client does not mistake a partial response for a complete one.</summary>
    public void Abort() => _features.Get<IHttpRequestLifetimeFeature>()?.Abort();

    /// <summary>Sends an answer without a body.</summary>
    public Task SendNothing(int status)
    {
        SetStatus(status);
        return Task.CompletedTask;
    }

    /// <summary>Tells caches that the answer depends on <c>Accept</c>, perhaps in addition to <c>Origin</c>.</summary>
    public void VaryByAccept() => ResponseHeaders.Vary = ResponseHeaders.Vary.Count == 0 ? "Accept" : "Origin, Accept";

    /// <summary>Sends a problem (RFC 9457). A browser that waits for events gets it as an event.</summary>
    public Task Fail(ProblemKind kind, Problem document)
    {
        if (Route.IsEventStream && kind.IsTransient && WatchRoute.IsForEventSource(this))
        {
            var sent = WatchRoute.Refuse(this, document);
            Status = kind.Status; // For the metrics. The browser gets 200.
            return sent;
        }

        if (kind == Problems.Unauthenticated || (kind == Problems.Forbidden && HasToken))
        {
            // RFC 6750, section 3.1: without a token there is no error to name.
            var challenge = kind == Problems.Forbidden ? "Bearer error=\"insufficient_scope\"" : "Bearer error=\"invalid_token\"";
            ResponseHeaders.WWWAuthenticate = HasToken ? challenge : "Bearer";
        }

        if (kind.RetryAfter)
        {
            ResponseHeaders.RetryAfter = "1";
        }

        var json = JsonScratch.Begin(out var writer);
        JsonSerializer.Serialize(writer, document, DocumentsJson.Default.Problem);
        return Send(kind.Status, "application/problem+json", json.Written);
    }

    /// <summary>Sends a problem with a message.</summary>
    public Task Fail(ProblemKind kind, string? detail = null)
    {
        WasRefusedAsOverloaded = kind == Problems.Overloaded;
        return Fail(kind, Problems.Document(kind, detail));
    }

    private bool HasToken => BearerToken.Of(Headers.Authorization) is { IsEmpty: false };

    private static async Task SendLater(Task started, PipeWriter writer, byte[] body)
    {
        await started;
        await writer.WriteAsync(body);
    }

    private async Task Flush(PipeWriter writer)
    {
        using var waitingForClient = AwaitClient();
        await writer.FlushAsync();
    }

    private void SetHeaders(int status, string contentType, int length)
    {
        SetStatus(status);
        var headers = _response.Headers;
        headers.ContentType = contentType;
        headers.ContentLength = length;
    }

    private void SetStatus(int status)
    {
        Status = status;
        _response.StatusCode = status;
        if (_response.Headers.CacheControl.Count == 0)
        {
            // Otherwise a cache may keep some answers for minutes, a 404 among them (RFC 9111, section 4.2.2).
            _response.Headers.CacheControl = "no-cache";
        }
    }
}
