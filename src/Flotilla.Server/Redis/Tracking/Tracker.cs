using Flotilla.Node;
using Flotilla.Node.Gateways.Watching;
using Flotilla.Node.Replicas.Memory;
using Flotilla.Server.Redis.Statistics;
using Flotilla.Shards.State.Watching;
using Microsoft.Extensions.Logging;

namespace Flotilla.Server.Redis.Tracking;

/// <summary>
/// Turns changes of records into invalidations for the clients of <c>CLIENT TRACKING</c>. A server has one tracker, which watches all keys
/// while any client tracks. The protocol is that of Redis (https://redis.io/docs/latest/develop/reference/client-side-caching/).
/// Thread-safe.
/// </summary>
/// <remarks>
/// A cached value is always invalidated, because of these invariants:
/// <list type="number">
/// <item>A key is registered before its read is sent, and the read is linearizable. So a write that the read does not see has its event
/// after the registration.</item>
/// <item>A registration ends only together with an invalidation or a flush.</item>
/// <item>An invalidation follows the replies to all reads that were in flight when it arose (<see cref="TrackingSession"/>).</item>
/// <item>When the watch has a gap or is unconfirmed, all caches are flushed. A connection that can't send the flush is closed.</item>
/// <item>Until a new watch is open, each read is invalidated right after its reply, and the caches of <c>BCAST</c> and
/// <c>REDIRECT</c> are flushed repeatedly.</item>
/// <item>With <c>REDIRECT</c>, a client may handle an invalidation before a reply that was sent earlier. So an invalidation that closely
/// follows a read does not end the registration. That case is common, because the event of a write can arrive after the next read. If
/// such a read can't stay registered, the cache is flushed again a little later.</item>
/// </list>
/// Besides, a client's own write is invalidated before its next reply (<see cref="ClientTracking"/>), and a client learns only the names of
/// keys that it may read (<see cref="InvalidationSender"/>).
/// </remarks>
/// <param name="maxBytes">The memory for keys and prefixes. Waiting invalidations may take as much again.</param>
/// <param name="log">Gets internal errors.</param>
internal sealed class Tracker(long maxBytes, ILogger log)
{
    private const int BytesPerPrefix = 300;

    /// <summary>How long after a read the client may still be putting the reply into its cache.</summary>
    private const int RecentReadMs = 1000;

    /// <summary>As <see cref="TrackingSession.FlushesUntilMs"/>: the time is counted only from the replies that are still due.</summary>
    private const long AfterReplies = long.MaxValue;

    /// <summary>How long a new session waits for the watch. Libraries turn tracking on while they connect, so this must be short.</summary>
    private static readonly TimeSpan MaxOpeningWait = TimeSpan.FromSeconds(1);

    private readonly Lock _gate = new();
    private readonly HashSet<TrackingSession> _sessions = [];
    private readonly TrackedKeys _keys = new();
    private readonly FilterIndex<TrackingSession> _byPrefix = new();
    private readonly List<TrackingSession> _found = []; // Reused for each event.
    private TrackingFeed? _feed;
    private Task _earlierFeedsStopped = Task.CompletedTask;
    private int _feedUsers; // The sessions, and the clients that wait for the watch to open.
    private long _prefixCount;
    private long _prefixBytes;
    private long _evictions;
    private long _flushes;

    /// <summary>The memory for invalidations that wait.</summary>
    public RequestMemory QueueMemory { get; } = new(maxBytes);

    /// <summary>The numbers for <c>INFO</c> and the metrics.</summary>
    public TrackingCounts Counts
    {
        get
        {
            lock (_gate)
            {
                return new TrackingCounts(_sessions.Count, _keys.Count, _keys.ReaderCount, _prefixCount)
                {
                    Bytes = _keys.Bytes + _prefixBytes,
                    MaxBytes = maxBytes,
                    Evictions = _evictions,
                    Flushes = _flushes,
                };
            }
        }
    }

    /// <summary>Completes when the watches that are no longer needed have closed.</summary>
    public Task UnusedWatchesClosed => Volatile.Read(ref _earlierFeedsStopped);

    /// <summary>
    /// Adds a session, even if the watch can't be opened now (invariant 5). False if the replication mode of a shard has no events.
    /// </summary>
    public async ValueTask<bool> TryBeginAsync(TrackingSession session, IWatches watches)
    {
        TrackingFeed feed;
        lock (_gate)
        {
            _feedUsers++;
            _feed ??= new TrackingFeed(watches, this, log);
            feed = _feed;
        }

        var opening = feed.Opening;
        await ((Task)opening).Within(MaxOpeningWait).Quietly();
        var isSupported = !opening.IsCompleted || await opening != WatchOutcome.UnsupportedInMode;
        lock (_gate)
        {
            if (isSupported)
            {
                _sessions.Add(session);
            }
            else
            {
                ReleaseFeed();
            }
        }

        return isSupported;
    }

    /// <summary>Removes a session. The watch closes with the last one.</summary>
    public void End(TrackingSession session)
    {
        lock (_gate)
        {
            _sessions.Remove(session);
            _keys.RemoveAll(session);
            RemovePrefixes(session);
            _ = session.EndHolding();
            ReleaseFeed();
        }
    }

    /// <summary>Gives a session new options. False if there is no memory for their prefixes.</summary>
    public bool TrySetOptions(TrackingSession session, TrackingOptions options)
    {
        lock (_gate)
        {
            // Prefixes can't be evicted, so they must leave half of the memory to keys.
            if (_prefixBytes - BytesOfPrefixes(session.Options) + BytesOfPrefixes(options) > maxBytes / 2)
            {
                return false;
            }

            RemovePrefixes(session);
            session.Options = options;
            session.OwnWrites = options.IsNoLoop ? session.OwnWrites ?? new() : null;
            session.IsRedirectBroken = false;
            foreach (var prefix in options.Prefixes)
            {
                _byPrefix.Add(new EventFilter(prefix, IsKey: false), session);
            }

            _prefixCount += options.Prefixes.Count;
            _prefixBytes += BytesOfPrefixes(options);
            EvictBeyondLimit();
            return true;
        }
    }

    /// <summary>Holds a session's invalidations back until <see cref="Release"/>, because the client is about to send a command.</summary>
    /// <param name="session">The session.</param>
    /// <param name="defaultDatabase">The key prefix of the client's database 0, which changes with its user.</param>
    public void Hold(TrackingSession session, ReadOnlyMemory<byte> defaultDatabase)
    {
        lock (_gate)
        {
            session.IsHolding = true;
            session.DefaultDatabase = defaultDatabase;
        }
    }

    /// <summary>Passes on the invalidations that were held back. The client must have no command in flight.</summary>
    public void Release(TrackingSession session)
    {
        lock (_gate)
        {
            var held = session.EndHolding();
            if (session.FlushesUntilMs == AfterReplies)
            {
                FlushAgainIfRedirected(session);
            }

            if (held.FlushesAll)
            {
                session.FlushAll();
            }

            foreach (var invalidation in held.Keys)
            {
                if (!session.Ignores(invalidation.Cause))
                {
                    InvalidateChange(session, invalidation with { Cause = null }, wasReadInFlight: true);
                }
            }
        }
    }

    /// <summary>Registers a key that a client is about to read. Call <see cref="Hold"/> first.</summary>
    public void Register(TrackingSession session, ReadOnlyMemory<byte> key)
    {
        lock (_gate)
        {
            var wouldEvictManyKeys = key.Length > maxBytes / 16;
            if (_feed is not { IsComplete: true } || wouldEvictManyKeys)
            {
                InvalidateUnregisteredRead(session, Invalidation.Of(key.ToArray()));
            }
            else if (!session.Options.IsBroadcast)
            {
                _keys.Add(key, session);
                EvictBeyondLimit();
            }
        }
    }

    /// <summary>Gives a session the invalidation of its client's own write.</summary>
    public void InvalidateOwnWrite(TrackingSession session, in Invalidation invalidation)
    {
        lock (_gate)
        {
            session.Invalidate(in invalidation);
        }
    }

    /// <summary>Keeps the result of a read out of a client's cache, because its key can't be registered.</summary>
    public void InvalidateRead(TrackingSession session, in Invalidation invalidation)
    {
        lock (_gate)
        {
            InvalidateUnregisteredRead(session, in invalidation);
        }
    }

    /// <summary>Keeps the results of reads out of a client's cache, because their keys are unknown.</summary>
    public void InvalidateUnknownReads(TrackingSession session)
    {
        lock (_gate)
        {
            session.FlushAll();
            FlushAgainIfRedirected(session);
        }
    }

    /// <summary>Tells the clients that may have cached a record of its change. Ignores a feed that is stopping.</summary>
    public void Invalidate(TrackingFeed feed, WatchEvent change)
    {
        var invalidation = Invalidation.Of(change.Key);
        lock (_gate)
        {
            if (feed != _feed)
            {
                return;
            }

            _byPrefix.Find(invalidation.Name, _found);
            if (_keys.Find(change.Key) is { } entry)
            {
                _found.AddRange(entry.Readers);
            }

            foreach (var session in _found)
            {
                if (session.Options.IsBroadcast && !session.CanSelectDatabaseOf(change.Key.Span))
                {
                    continue;
                }

                if (session is { IsHolding: true, Options.IsNoLoop: true })
                {
                    // Only the replies will show whether this is the client's own write. The value would only take memory.
                    session.Invalidate(invalidation with { Cause = change with { Value = default, Cursor = "", Encodings = null } });
                }
                else if (!session.Ignores(change))
                {
                    InvalidateChange(session, in invalidation, wasReadInFlight: session.IsHolding);
                }
            }

            _found.Clear();
        }
    }

    /// <summary>
    /// Whether a client may have cached a key that it has just written. If so, the caller must invalidate the key for that client.
    /// </summary>
    /// <param name="session">The client's session.</param>
    /// <param name="key">The key of the record.</param>
    /// <param name="hasReadsInFlight">A later read may rely on the registration, or on an invalidation that is held back.</param>
    public bool TakeOwnWrite(TrackingSession session, ReadOnlyMemory<byte> key, bool hasReadsInFlight)
    {
        lock (_gate)
        {
            // The write's event may have come first. It has then ended the registration, and its invalidation is being held back.
            var entry = _keys.Find(key);
            var mayBeCached = entry?.Readers.Contains(session) == true || session.Held.MayContain(key)
                || session.Options.Prefixes.Any(prefix => Invalidation.Of(key).Name.StartsWith(prefix));

            // With REDIRECT, the write's event decides whether the registration ends (invariant 6).
            if (mayBeCached && !hasReadsInFlight && session.Options.Redirect is null)
            {
                session.Held.Remove(key);
                Forget(session, key);
            }

            return mayBeCached;
        }
    }

    /// <summary>Tells one client to drop its whole cache.</summary>
    public void FlushAll(TrackingSession session)
    {
        lock (_gate)
        {
            session.FlushAll();
        }
    }

    /// <summary>Tells all clients to drop their caches, because a feed may have missed events. Ignores a feed that is stopping.</summary>
    public void FlushAll(TrackingFeed feed)
    {
        lock (_gate)
        {
            if (feed != _feed || _sessions.Count == 0)
            {
                return;
            }

            _flushes++;
            foreach (var session in _sessions)
            {
                _keys.RemoveAll(session);
                if (feed.IsComplete)
                {
                    // The gap has ended. That is no reason to close a connection which is busy with a slow command.
                    session.FlushAll();
                    FlushAgainIfRedirected(session);
                }
                else
                {
                    session.FlushAllAtOnce();
                }
            }
        }
    }

    /// <summary>
    /// Flushes the caches for which it is not enough to invalidate each read. With <c>BCAST</c>, a client may cache what it reads on other
    /// connections. With <c>REDIRECT</c>, it may handle the invalidation before the reply.
    /// </summary>
    public void RepeatFlush(TrackingFeed feed)
    {
        lock (_gate)
        {
            if (feed != _feed)
            {
                return;
            }

            foreach (var session in _sessions.Where(static session => session.Options.IsBroadcast || session.Options.Redirect is not null))
            {
                session.FlushAllAtOnce();
            }
        }
    }

    /// <summary>Flushes the caches of <c>REDIRECT</c> that may have got an unregistered value (invariant 6). Call it regularly.</summary>
    public void FlushAgain()
    {
        lock (_gate)
        {
            foreach (var session in _sessions.Where(static session => session.FlushesUntilMs is not null))
            {
                session.FlushAll();
                if (session.FlushesUntilMs <= Machine.Current.NowMs)
                {
                    session.FlushesUntilMs = null;
                }
            }
        }
    }

    private static void FlushAgainIfRedirected(TrackingSession session)
    {
        if (session.Options.Redirect is not null)
        {
            session.FlushesUntilMs = session.IsHolding ? AfterReplies : Machine.Current.NowMs + RecentReadMs;
        }
    }

    private static void InvalidateUnregisteredRead(TrackingSession session, in Invalidation invalidation)
    {
        session.Invalidate(in invalidation);
        FlushAgainIfRedirected(session);
    }

    private static long BytesOfPrefixes(TrackingOptions options) => options.Prefixes.Sum(static one => BytesPerPrefix + (2L * one.Length));

    // Sends the invalidation of a changed key, and ends the key's registration unless invariant 6 applies.
    private void InvalidateChange(TrackingSession session, in Invalidation invalidation, bool wasReadInFlight)
    {
        if (_keys.Find(invalidation.Key) is { } entry)
        {
            var followsRead = wasReadInFlight || Machine.Current.NowMs - entry.LastReadMs < RecentReadMs;
            if (session.Options.Redirect is null || !followsRead)
            {
                _keys.Remove(entry, session);
            }
        }

        session.Invalidate(in invalidation);
    }

    private void Forget(TrackingSession session, ReadOnlyMemory<byte> key)
    {
        if (_keys.Find(key) is { } entry)
        {
            _keys.Remove(entry, session);
        }
    }

    private void EvictBeyondLimit()
    {
        while (_keys.Bytes + _prefixBytes > maxBytes && _keys.Oldest is { } oldest)
        {
            _evictions++;
            foreach (var reader in oldest.Readers.ToArray())
            {
                Forget(reader, oldest.Key);
                reader.Invalidate(Invalidation.Of(oldest.Key));
                if (Machine.Current.NowMs - oldest.LastReadMs < RecentReadMs)
                {
                    FlushAgainIfRedirected(reader);
                }
            }
        }
    }

    private void RemovePrefixes(TrackingSession session)
    {
        foreach (var prefix in session.Options.Prefixes)
        {
            _byPrefix.Remove(new EventFilter(prefix, IsKey: false), session);
        }

        _prefixCount -= session.Options.Prefixes.Count;
        _prefixBytes -= BytesOfPrefixes(session.Options);
    }

    private void ReleaseFeed()
    {
        _feedUsers--;
        if (_feedUsers == 0 && _feed is { } unused)
        {
            _feed = null;
            _earlierFeedsStopped = Waits.All(_earlierFeedsStopped, Machine.Current.Pool.Run(() => unused.DisposeAsync().AsTask()));
        }
    }
}
