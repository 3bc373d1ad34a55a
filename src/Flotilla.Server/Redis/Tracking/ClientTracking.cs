using Flotilla.Node;
using Flotilla.Redis;
using Flotilla.Server.Redis.Clients;
using Flotilla.Shards.Requests.Scripting;
using Flotilla.Wire.Resp;

namespace Flotilla.Server.Redis.Tracking;

/// <summary>
/// One connection's part in client-side caching. It reports the connection's reads and writes to the <see cref="Tracker"/>, and sends
/// invalidations. Only the connection's own task uses this class, except where a member says otherwise.
/// <para>Callers check <see cref="IsActive"/> first, so that other connections pay for nothing but that check.</para>
/// </summary>
internal sealed class ClientTracking(RedisClient client)
{
    private readonly Lock _gate = new(); // Protects the creation of the sender.
    private InvalidationSender? _sender;
    private volatile bool _isActive;
    private bool _hasReadsInFlight;

    /// <summary>Whether the connection has ever tracked, or been the target of a <c>REDIRECT</c>. Any thread may read it.</summary>
    public bool IsActive => _isActive;

    /// <summary>The client's session; null while tracking is off. Any thread may read it.</summary>
    public TrackingSession? Session { get; private set; }

    /// <summary>Whether <c>CLIENT CACHING</c> applies to the next command, or to the open transaction.</summary>
    public bool IsCachingGiven { get; set; }

    /// <summary>Sends invalidations on this connection. Any thread may read it.</summary>
    public InvalidationSender Sender
    {
        get
        {
            lock (_gate)
            {
                return _sender ??= new InvalidationSender(client);
            }
        }
    }

    private Tracker Tracker => client.Server.Tracker;

    /// <summary>Turns tracking on, or changes its options. Returns the error if that is not possible.</summary>
    public async ValueTask<string?> TurnOnAsync(TrackingOptions options, IWatches watches)
    {
        var isNew = Session is null;
        var session = Session ?? new TrackingSession(client, new InvalidationQueue(Tracker.QueueMemory));
        if (isNew)
        {
            await client.FlushAsync(); // Finished replies must not wait for the shards.
            session.DefaultDatabase = DefaultDatabase();
            if (!await Tracker.TryBeginAsync(session, watches))
            {
                return "ERR CLIENT TRACKING needs all shards in the mode raft, sync or chain, not in quorum or async";
            }
        }

        options.Redirect?.Tracking.BecomeTarget();
        if (!Tracker.TrySetOptions(session, options))
        {
            if (isNew)
            {
                Tracker.End(session);
            }

            return "OOM this node has no memory for more tracked prefixes";
        }

        if (isNew)
        {
            Sender.NoteEmptyCache();
        }

        _isActive = true;
        Session = session;
        client.State.IsTracking = true;
        client.State.OwnWrites = session.OwnWrites;
        return null;
    }

    /// <summary>Turns tracking off, if it is on.</summary>
    public void TurnOff()
    {
        if (Session is { } session)
        {
            Tracker.End(session);
            Session = null;
            IsCachingGiven = false;
            client.State.IsTracking = false;
            client.State.OwnWrites = null;
        }
    }

    /// <summary>Turns tracking off, and drops the invalidations for this connection, which has closed.</summary>
    public void Close()
    {
        TurnOff();
        Sender.Close();
    }

    /// <summary>Registers the keys that a command reads. Call it before the command is sent.</summary>
    public void BeforeCommand(CommandEntry entry, RespCommand command)
    {
        if (entry.Data is not { } data || Session is not { } session)
        {
            return;
        }

        Hold();
        if (!IsTrackedRead(session, data))
        {
            return;
        }

        _hasReadsInFlight = true;
        var arguments = RespArguments.Of(command);

        // Keys that the command does not name can't be registered. Its result must then not stay in the cache.
        var mayReadOtherKeys = data.FindPrefixes?.Invoke(arguments).Any() == true;
        foreach (var name in data.KeysOf(arguments))
        {
            var key = RedisDatabase.KeyOf(client.State.Prefix, name);
            if (!mayReadOtherKeys && CanTrack(key.Span))
            {
                Tracker.Register(session, key);
            }
            else
            {
                Tracker.InvalidateRead(session, InvalidationOf(key));
            }
        }
    }

    /// <summary>Holds invalidations back until <see cref="SettleAsync"/>, because a request is about to be sent.</summary>
    public void Hold()
    {
        if (Session is { IsHolding: false } session)
        {
            Tracker.Hold(session, DefaultDatabase());
        }
    }

    /// <summary>
    /// Flushes the cache of a <c>BCAST</c> client that has selected or left a named database. From now on it gets the invalidations of its
    /// new database 0, and no longer those of the old one.
    /// </summary>
    /// <remarks>Callers need not check <see cref="IsActive"/>.</remarks>
    public void AfterSelect()
    {
        if (Session is { Options.IsBroadcast: true } session && !session.DefaultDatabase.Span.SequenceEqual(DefaultDatabase().Span))
        {
            Tracker.Hold(session, DefaultDatabase());
            Tracker.FlushAll(session);
        }
    }

    /// <inheritdoc cref="InvalidationSender.SendFlushesDuringAsync"/>
    /// <remarks>Callers need not check <see cref="IsActive"/>.</remarks>
    public ValueTask<T> SendFlushesDuringAsync<T>(ValueTask<T> request)
    {
        return IsActive && !request.IsCompleted ? WaitAsync(Sender, request.AsTask()) : request;

        static async ValueTask<T> WaitAsync(InvalidationSender sender, Task<T> pending)
        {
            await sender.SendFlushesDuringAsync(pending);
            return await pending;
        }
    }

    /// <summary>Invalidates the keys that a script has written, and its result if that depends on keys that were not registered.</summary>
    /// <param name="variant"><c>EVAL</c> or one of its variants.</param>
    /// <param name="command">The command, whose reply has just been written.</param>
    /// <param name="used">The keys that the script has used; null if they are unknown.</param>
    /// <remarks>Callers need not check <see cref="IsActive"/>.</remarks>
    public void AfterScript(DataCommand variant, RespCommand command, ScriptKeys? used)
    {
        if (Session is not { } session)
        {
            return;
        }

        if (variant.IsWrite && used is not null)
        {
            InvalidateOwnWrites(session, used.Writes);
        }
        else if (variant.IsWrite && !session.Options.IsNoLoop)
        {
            // The script may have written any key, even one that it has not declared.
            FlushAfterOwnWrite(session);
            return;
        }

        var hasReadOnlyDeclaredKeys = used is { UndeclaredReads.Count: 0 };
        if (!_hasReadsInFlight || hasReadOnlyDeclaredKeys)
        {
            return;
        }

        if (used is null)
        {
            Tracker.InvalidateUnknownReads(session);
            return;
        }

        // Some libraries cache a result under the declared keys. Others expect the keys that were read.
        foreach (var name in variant.KeysOf(RespArguments.Of(command)).Concat(used.UndeclaredReads))
        {
            Tracker.InvalidateRead(session, InvalidationOf(RedisDatabase.KeyOf(client.State.Prefix, name)));
        }
    }

    /// <summary>Invalidates the keys that a command may have written. Call it after its reply, and before the next reply.</summary>
    public ValueTask AfterReplyAsync(CommandEntry entry, RespCommand command)
    {
        if (Session is not { } session)
        {
            return default;
        }

        if (entry.Name is "flushdb" or "flushall")
        {
            Tracker.FlushAll(session); // As in Redis, NOLOOP does not apply here.
        }
        else if (entry.Data is { IsWrite: true, IsScript: false } data)
        {
            var written = data.NeededPermissions(RespArguments.Of(command)).Where(static needed => needed.IsWrite);
            InvalidateOwnWrites(session, written.Select(static needed => needed.Prefix));
        }

        return Sender.WriteAsync();
    }

    /// <summary>
    /// Invalidates the keys of a blocking command after its reply, even if the command only reads. Its keys are not registered beforehand,
    /// because invalidations can't be held back for as long as it waits.
    /// </summary>
    public async ValueTask AfterBlockingAsync(CommandEntry entry, RespCommand command)
    {
        if (Session is not { } session)
        {
            return;
        }

        Hold();
        if (IsTrackedRead(session, entry.Data!))
        {
            foreach (var name in entry.Data!.KeysOf(RespArguments.Of(command)))
            {
                Tracker.InvalidateRead(session, InvalidationOf(RedisDatabase.KeyOf(client.State.Prefix, name)));
            }
        }

        await AfterReplyAsync(entry, command);
        await SettleAsync();
    }

    /// <summary>Ends the effect of <c>CLIENT CACHING</c>, which outlasts other <c>CLIENT</c> commands and an open transaction.</summary>
    public void EndCommand(CommandEntry? entry)
    {
        var isClientCommand = entry is not null && entry.Name.StartsWith("client|", StringComparison.Ordinal);
        if (!isClientCommand && !client.Transaction.IsOpen)
        {
            IsCachingGiven = false;
        }
    }

    /// <summary>Passes on the invalidations that were held back, and writes this connection's. No command may be in flight.</summary>
    /// <exception cref="IOException">The connection is broken.</exception>
    public async ValueTask SettleAsync()
    {
        if (Session is { IsHolding: true } session)
        {
            if (session.Options.Redirect is not null)
            {
                await client.FlushAsync(); // The other connection must not send an invalidation before this one has sent the reply.
            }

            _hasReadsInFlight = false;
            Tracker.Release(session);
        }

        if (Volatile.Read(ref _sender) is { } sender)
        {
            await sender.WriteAsync();
        }
    }

    // A script may read its keys even if it also writes.
    private bool IsTrackedRead(TrackingSession session, DataCommand data)
    {
        var isWanted = session.Options switch
        {
            { IsOptIn: true } => IsCachingGiven,
            { IsOptOut: true } => !IsCachingGiven,
            _ => true,
        };
        return isWanted && (!data.IsWrite || data.IsScript);
    }

    private bool CanTrack(ReadOnlySpan<byte> key) =>
        client.Served.Authorizer is not { Mode: AuthMode.On } authorizer
        || authorizer.HasPermission(client.State.Caller, isWrite: false, key);

    private Invalidation InvalidationOf(ReadOnlyMemory<byte> key) => new(key.ToArray(), client.State.Prefix.Length);

    private void InvalidateOwnWrites(TrackingSession session, IEnumerable<ReadOnlyMemory<byte>> names)
    {
        if (session.Options.IsNoLoop)
        {
            return;
        }

        foreach (var name in names)
        {
            var key = RedisDatabase.KeyOf(client.State.Prefix, name);
            if (Tracker.TakeOwnWrite(session, key, _hasReadsInFlight))
            {
                InvalidateOwnWrite(session, InvalidationOf(key));
            }
        }
    }

    // On the client's own connection, the invalidation goes right after the write's reply, and so after the replies to earlier reads.
    private void InvalidateOwnWrite(TrackingSession session, in Invalidation invalidation)
    {
        if (session.Options.Redirect is null)
        {
            Sender.Add(in invalidation);
        }
        else
        {
            Tracker.InvalidateOwnWrite(session, in invalidation);
        }
    }

    // Besides, the tracker sends a flush after the replies to any later reads that are in flight.
    private void FlushAfterOwnWrite(TrackingSession session)
    {
        Tracker.FlushAll(session);
        if (session.Options.Redirect is null)
        {
            Sender.FlushAll(isUrgent: false);
        }
    }

    private ReadOnlyMemory<byte> DefaultDatabase() => client.State.DatabaseOf(0)?.Prefix ?? default;

    // Called by the task of the connection that redirects. An idle connection that was not active waits only for its socket.
    private void BecomeTarget()
    {
        if (!_isActive)
        {
            _isActive = true;
            client.Stream.Wake();
        }
    }
}
