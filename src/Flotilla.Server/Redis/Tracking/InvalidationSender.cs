using Flotilla.Node;
using Flotilla.Node.Access;

namespace Flotilla.Server.Redis.Tracking;

/// <summary>
/// Sends invalidations on one connection: its own, and those that other connections redirect to it. Any thread may add them. Only the
/// connection's own task writes them, between two replies.
/// </summary>
internal sealed class InvalidationSender(RedisClient client)
{
    private const int FlushBytes = 8 << 10;

    /// <summary>How long an urgent flush may wait. Together with the limit of the <see cref="TrackingFeed"/>, that is 3 s.</summary>
    private static readonly TimeSpan MaxFlushDelay = TimeSpan.FromMilliseconds(400);

    private readonly Lock _gate = new();
    private readonly InvalidationQueue _queue = new(client.Server.Tracker.QueueMemory);
    private AccessUser? _checkedUser; // The user whose permissions the client's cache is known to be within.
    private long? _brokenRedirect; // The id of a closed connection, of which this client has still to be told.
    private ITimer? _flushDeadline; // Closes the connection unless the urgent flush in the queue is sent in time; null without one.
    private bool _isClosed;

    // Complete from FlushAll until that flush is written.
    private volatile TaskCompletionSource _flushQueued = new(TaskCreationOptions.RunContinuationsAsynchronously);

    /// <summary>Whether the connection is closed. Any thread may read it.</summary>
    public bool IsClosed => Volatile.Read(ref _isClosed);

    // In RESP2, only a subscriber can tell a message from a reply.
    private bool CanReceive => client.State.Protocol == 3 || client.Subscriptions.Count > 0;

    /// <summary>Queues the invalidation of one key. Any thread may call this.</summary>
    public void Add(in Invalidation invalidation)
    {
        lock (_gate)
        {
            if (!_isClosed)
            {
                _queue.Add(in invalidation);
            }
        }

        client.Subscriptions.Wake();
    }

    /// <summary>Queues a message that flushes the whole cache. Any thread may call this.</summary>
    /// <param name="isUrgent">
    /// Closes the connection if it does not send the message soon, for example because it waits for another node. A client empties its
    /// cache when it loses the connection.
    /// </param>
    public void FlushAll(bool isUrgent)
    {
        lock (_gate)
        {
            if (isUrgent && !_isClosed)
            {
                _flushDeadline ??= Machine.Current.After(MaxFlushDelay, CloseInsteadOfFlush);
            }

            _queue.FlushAll();
            _flushQueued.TrySetResult();
        }

        client.Subscriptions.Wake();
    }

    /// <summary>Queues the notice that the target of this client's <c>REDIRECT</c> has closed. Any thread may call this.</summary>
    public void ReportBrokenRedirect(long targetId)
    {
        lock (_gate)
        {
            _brokenRedirect = targetId;
        }

        client.Subscriptions.Wake();
    }

    /// <summary>Records that the client's cache is empty, and so holds nothing that its user may not read.</summary>
    public void NoteEmptyCache() => _checkedUser = client.State.Caller?.User;

    /// <summary>Writes the queued messages. They are sent with the next replies, or earlier if there are many.</summary>
    /// <exception cref="IOException">The connection is broken.</exception>
    public async ValueTask WriteAsync()
    {
        if (!CanReceive)
        {
            return;
        }

        Invalidations queued;
        long? brokenRedirect;
        ITimer? flushDeadline;
        lock (_gate)
        {
            queued = _queue.Take();
            brokenRedirect = _brokenRedirect;
            _brokenRedirect = null;
            flushDeadline = _flushDeadline;
            _flushDeadline = null;
            if (_flushQueued.Task.IsCompleted)
            {
                _flushQueued = new(TaskCreationOptions.RunContinuationsAsynchronously);
            }
        }

        if (brokenRedirect is { } targetId && client.State.Protocol == 3)
        {
            client.Replies.Push.WritePushHeader(2);
            client.Replies.Push.WriteBulkString("tracking-redir-broken"u8);
            client.Replies.Push.WriteInteger(targetId);
        }

        if (queued.FlushesAll)
        {
            WriteFlush();
        }

        if (flushDeadline is not null)
        {
            await using (flushDeadline)
            {
                await client.FlushAsync();
            }
        }

        foreach (var invalidation in queued.Keys)
        {
            Write(in invalidation);
            await client.FlushAsync(FlushBytes);
        }
    }

    /// <summary>
    /// Waits for a request, and meanwhile sends each flush at once. The failure that causes a flush may also hold up the request.
    /// </summary>
    /// <param name="request">It must not use the connection, and no reply may be partly written.</param>
    /// <exception cref="IOException">The connection is broken.</exception>
    public async ValueTask SendFlushesDuringAsync(Task request)
    {
        try
        {
            while (CanReceive && !request.IsCompleted)
            {
                await Waits.Any(request, _flushQueued.Task);
                if (!request.IsCompleted)
                {
                    await WriteAsync();
                    await client.FlushAsync();
                }
            }
        }
        finally
        {
            await request; // Even if the connection is broken, the request uses the connection's buffers until it ends.
        }
    }

    /// <summary>Drops the queued messages, and accepts no more.</summary>
    public void Close()
    {
        lock (_gate)
        {
            _isClosed = true;
            _ = _queue.Take();
            _flushDeadline?.Dispose();
        }
    }

    private void CloseInsteadOfFlush()
    {
        // A subscriber in RESP2 runs no slow commands, so it gets the flush as soon as it reads. And FreeRedis would keep its cache if that
        // connection closed.
        if (client.State.Protocol == 3)
        {
            client.AbortAfterPop();
        }
    }

    private void Write(in Invalidation invalidation)
    {
        var caller = client.State.Caller;
        var key = invalidation.Key.Span;
        if (client.Served.Authorizer is not { Mode: AuthMode.On } authorizer || authorizer.HasPermission(caller, isWrite: false, key))
        {
            WriteHeader();
            client.Replies.Push.WriteArrayHeader(1);
            client.Replies.Push.WriteBulkString(invalidation.Name);
            return;
        }

        // The client must not learn the key's name. But it may have cached the key while it had permission, so it gets a flush instead.
        var havePermissionsChanged = !ReferenceEquals(caller?.User, _checkedUser);
        var isPermissionUnconfirmed = caller?.User?.May(false, key) == true;
        if (havePermissionsChanged || isPermissionUnconfirmed)
        {
            WriteFlush();
        }
    }

    private void WriteFlush()
    {
        WriteHeader();
        client.Replies.Push.WriteNull();
        NoteEmptyCache();
    }

    private void WriteHeader()
    {
        var writer = client.Replies.Push;
        if (client.State.Protocol == 3)
        {
            writer.WritePushHeader(2);
            writer.WriteBulkString("invalidate"u8);
        }
        else
        {
            writer.WritePushHeader(3);
            writer.WriteBulkString("message"u8);
            writer.WriteBulkString("__redis__:invalidate"u8);
        }
    }
}
