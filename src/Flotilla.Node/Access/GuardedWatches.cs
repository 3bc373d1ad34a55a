using Flotilla.Topology;

namespace Flotilla.Node.Access;

/// <summary>
/// Allows a watch if the <see cref="WatchRequest.Caller"/> may read all its keys, and ends it when the caller loses that permission.
/// </summary>
/// <param name="watches">Provides the events.</param>
/// <param name="authorizer">Checks the permissions.</param>
public sealed class GuardedWatches(IWatches watches, Authorizer authorizer) : IWatches
{
    /// <inheritdoc/>
    public WatchLoad Load => watches.Load;

    /// <inheritdoc/>
    public async ValueTask<WatchOpening> OpenAsync(WatchRequest request, CancellationToken cancellation)
    {
        ArgumentNullException.ThrowIfNull(request);
        if (authorizer.Check(request.Caller, isWrite: false, request.Filter.Bytes.Span, "watch") is { } refusal)
        {
            return new WatchOpening(
                refusal.Code == AuthCode.Unknown ? WatchOutcome.NoQuorum : WatchOutcome.Forbidden, null, refusal.Detail);
        }

        var opening = await watches.OpenAsync(request, cancellation);
        return opening.Stream is { } stream && request.Caller is { } caller
            ? opening with { Stream = new GuardedStream(stream, request.Filter.Bytes, caller, authorizer) }
            : opening;
    }

    /// <inheritdoc/>
    public ValueTask<WatchMark?> FindEndAsync(CancellationToken cancellation) => watches.FindEndAsync(cancellation);

    private sealed class GuardedStream(IWatchStream stream, ReadOnlyMemory<byte> prefix, Caller caller, Authorizer authorizer)
        : IWatchStream
    {
        private Caller _caller = caller;
        private bool _isRefused;

        public string Cursor => stream.Cursor;

        public WatchEnd End => _isRefused ? WatchEnd.Forbidden : stream.End;

        public ShardId EndShard => stream.EndShard;

        public IReadOnlyList<ShardId> Leaderless => stream.Leaderless;

        public IReadOnlyList<ShardId> Overdue => stream.Overdue;

        public bool HasReached(WatchMark mark) => stream.HasReached(mark);

        public WatchEvent? TryTake()
        {
            // Check the permission again before each event and heartbeat: the token may have expired, or the user may have been changed.
            var renewed = authorizer.Renew(_caller);
            if (authorizer.Mode == AuthMode.On && !_isRefused)
            {
                _caller = renewed;
                _isRefused = authorizer.Check(renewed, isWrite: false, prefix.Span, "watch") is not null;
            }

            return _isRefused ? null : stream.TryTake();
        }

        public ValueTask WaitAsync(TimeSpan timeout, CancellationToken cancellation) =>
            _isRefused ? ValueTask.CompletedTask : stream.WaitAsync(timeout, cancellation);

        public ValueTask DisposeAsync() => stream.DisposeAsync();
    }
}
