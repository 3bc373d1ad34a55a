using Flotilla.Contracts;
using Flotilla.Machines.Connections;
using Microsoft.AspNetCore.Http;

namespace Flotilla.Wire.Rpc;

/// <summary>
/// The server-side context of one gRPC call: its deadline, its caller and its headers. Dispose it when the call has ended.
/// </summary>
public sealed class RpcCall : IDisposable
{
    private const long NoDeadline = long.MaxValue;
    private const double NanosecondsPerSecond = 1e9;

    private readonly long _deadline;
    private readonly HttpContext _context;
    private CancellationTokenSource? _deadlineTimer;
    private CancellationToken? _cancellation;

    internal RpcCall(HttpContext context, TimeSpan? timeout)
    {
        _context = context;

        // A timer cannot wait arbitrarily long, so the timeout is capped at about 25 days.
        const int maxSeconds = int.MaxValue / 1000;
        _deadline = timeout is { } time
            ? Machine.Current.GetTimestamp() + (long)(Math.Min(time.TotalSeconds, maxSeconds) * NanosecondsPerSecond)
            : NoDeadline;
    }

    /// <summary>
    /// Cancelled when the caller gives up, the connection is lost or the deadline passes. Most calls never need this token, so the
    /// deadline's timer is only created when this property is first read. That first read is not thread-safe.
    /// </summary>
    public CancellationToken Cancellation => _cancellation ??= StartDeadlineTimer();

    /// <summary>The time until the caller's deadline, 0 or more; null if the caller set none.</summary>
    public TimeSpan? Remaining
    {
        get
        {
            if (_deadline == NoDeadline)
            {
                return null;
            }

            var sinceDeadline = Machine.Current.GetElapsedTime(_deadline); // Negative while the deadline is in the future.
            return sinceDeadline < TimeSpan.Zero ? -sinceDeadline : TimeSpan.Zero;
        }
    }

    /// <summary>The deadline has passed. The timer decides this, not the clock, because a timer may fire a little early.</summary>
    public bool IsPastDeadline => _deadlineTimer is { IsCancellationRequested: true } && !_context.RequestAborted.IsCancellationRequested;

    /// <summary>Called once, after the answer was sent or the caller has disconnected. May be null.</summary>
    public Action? AtEnd { get; set; }

    /// <summary>See <see cref="RpcServices.Admission"/>.</summary>
    internal Func<RpcCall, int, RpcStatus?>? Admission { get; init; }

    /// <summary>The caller's address, as <c>ADDRESS:PORT</c>.</summary>
    public string Peer =>
        new System.Net.IPEndPoint(_context.Connection.RemoteIpAddress ?? System.Net.IPAddress.None, _context.Connection.RemotePort)
            .ToString();

    /// <summary>The caller's IP address; null if unknown.</summary>
    public System.Net.IPAddress? PeerAddress => _context.Connection.RemoteIpAddress;

    /// <summary>The caller's port.</summary>
    public int PeerPort => _context.Connection.RemotePort;

    /// <summary>How the connection is secured, and whom the caller's certificate names.</summary>
    public ConnectionSecurity Security => _context.Features.Get<ConnectionSecurity>() ?? new ConnectionSecurity();

    /// <summary>The method, as <c>/package.Service/Method</c>.</summary>
    public string Path => _context.Request.Path.Value ?? "";

    /// <summary>A header that the caller sent, or null.</summary>
    public string? Header(string name) => _context.Request.Headers.TryGetValue(name, out var values) ? values.ToString() : null;

    /// <summary>
    /// Aborts the call, so that the caller can't mistake a partial response for a complete one. Any thread may call this until the call is
    /// disposed.
    /// </summary>
    public void Abort() => _context.Abort();

    /// <inheritdoc/>
    public void Dispose()
    {
        _deadlineTimer?.Dispose();
        AtEnd?.Invoke();
    }

    private CancellationToken StartDeadlineTimer()
    {
        if (Remaining is not { } time)
        {
            return _context.RequestAborted;
        }

        _deadlineTimer = new TimeLimit(time, Machine.Current, _context.RequestAborted);
        return _deadlineTimer.Token;
    }
}
