using System.Runtime.InteropServices;
using Flotilla.Raft;
using Flotilla.Shards.Requests;
using Flotilla.Shards.Requests.Batches;
using Flotilla.Shards.Requests.Results;
using Flotilla.Topology;

namespace Flotilla.Shards.State.ExactlyOnce;

/// <summary>
/// Gives writes exactly-once semantics through client sessions (RIFL: Lee et al., SOSP 2015). A client numbers the writes in its session,
/// and the table stores each result, so that a retry gets that result instead of running again. With each write the client sends its
/// <em>mark</em>: the sequence number below which it has received all results.
/// <para>When slots move here from another shard, copies of that shard's sessions come with them. A <em>lineage</em> is the number of such
/// a group of copies; 0 stands for the shard's own sessions. The table is part of the state machine: all changes follow from log entries,
/// and nothing depends on the order of a hash table.</para>
/// </summary>
/// <remarks>
/// <list type="number">
/// <item><b>A write is executed at most once.</b> Its session must be open, its sequence not below the mark, and no
/// result stored under it. The same entry that executes the write stores the result. The result is dropped only when
/// the mark passes the sequence or the session ends. From then on every attempt is refused, since marks never decrease
/// and session ids, which are places in the log, are never reused.</item>
/// <item><b>Memory is bounded.</b> A session stores results in [mark, mark + window). The number of sessions and the number of all
/// results are limited too. A write over a limit is refused before it has an effect. No live session or result is ever evicted.</item>
/// <item><b>A full table does not stay full.</b> The request for a session is itself an entry, and its stamp first advances
/// the log time, which expires old sessions. So sessions need no time entries. After an idle time they expire later
/// (<see cref="Lifetimes"/>), while the shard serves again.</item>
/// <item><b>Copies that arrive with slots</b> (<see cref="Install"/>) follow the same rules. They are never refused,
/// but count towards the limit for new sessions.</item>
/// </list>
/// </remarks>
internal sealed class SessionTable
{
    /// <summary>The most expired sessions that one entry removes. The others already count as expired.</summary>
    public const int MaxExpiredPerEntry = 256;

    private const long LongBytesPerResult = 128;

    private readonly Dictionary<SessionKey, QueuedSession> _byKey = [];

    // All sessions, sorted by key: first the shard's own, oldest first, and then the copies by lineage.
    private readonly List<Session> _sessions = [];

    // The sessions in the order of their expiry times. Using a session does not update its time here, so a time may be too early.
    // RemoveExpired therefore checks the session itself before it removes it.
    private readonly SortedSet<(long AtMs, SessionKey Key)> _expiryQueue = [];

    private Session? _admitted; // The session of the write that was admitted last, which is writable.
    private long _edit = 1; // the current generation for copy-on-write; each snapshot starts a new one

    /// <summary>The number of open sessions.</summary>
    public int Count => _sessions.Count;

    /// <summary>The number of results in all sessions. A long one counts as several (<see cref="RecordedResult.Weight"/>).</summary>
    public long ResultCount { get; private set; }

    /// <summary>Opens a session with these terms, or refuses.</summary>
    public CommandResult Open(SessionId id, SessionTerms terms, long logTimeMs)
    {
        if (_sessions.Count >= terms.MaxSessions)
        {
            return CommandResult.Of(ResultCode.Overloaded);
        }

        Add(new Session(SessionKey.Own(id), terms, _edit) { LastUsedMs = logTimeMs });

        // The session's ID is returned in the version field (SessionId.Of).
        return new CommandResult(ResultCode.Ok, new Data.Version(0, 0, id.Index.Value, id.Offset), default);
    }

    /// <summary>Closes a session.</summary>
    public CommandResult Close(SessionId id, long logTimeMs)
    {
        if (!TryGet(SessionKey.Own(id), logTimeMs, out var session))
        {
            return CommandResult.Of(ResultCode.SessionExpired);
        }

        Remove(session);
        return CommandResult.Of(ResultCode.Ok);
    }

    /// <summary>
    /// Decides on a write, and always applies the client's mark. True if the write must be executed, and then stored by
    /// <see cref="Record"/>. Otherwise the answer is the stored result or a refusal.
    /// </summary>
    public bool Admits(SessionKey key, WriteIdentity.InSession once, Slot slot, long logTimeMs, out CommandResult answer)
    {
        if (!TryGet(key, logTimeMs, out var session))
        {
            answer = CommandResult.Of(ResultCode.SessionExpired);
            return false;
        }

        session = MakeWritable(session);
        _admitted = session;
        session.LastUsedMs = logTimeMs;

        // Moving the mark drops results, so the session's weight is taken out of the total and then added again.
        ResultCount -= session.Weight;
        session.MoveMark(once.Mark);
        ResultCount += session.Weight;
        if (once.Sequence < session.Mark)
        {
            answer = CommandResult.Of(ResultCode.SessionExpired);
            return false;
        }

        if (session.TryFind(once.Sequence, out var recorded))
        {
            // One sequence for keys of two slots is an error of the client. Neither write may get the other's result.
            answer = recorded.Slot == slot ? recorded.Answer : CommandResult.Of(ResultCode.BadRequest);
            return false;
        }

        // This never refuses a retry of an executed write, since that has a stored result.
        var isBeyondWindow = once.Sequence - session.Mark >= (ulong)session.Terms.Window;
        var exceedsLimit = isBeyondWindow || ResultCount >= session.Terms.MaxResults;
        answer = exceedsLimit ? CommandResult.Of(ResultCode.Overloaded) : default;
        return !exceedsLimit;
    }

    /// <summary>Finds the stored result of an executed write. Changes nothing. False if there is none.</summary>
    public bool TryRecall(SessionKey key, WriteIdentity.InSession once, Slot slot, long logTimeMs, out CommandResult answer)
    {
        if (TryGet(key, logTimeMs, out var session) && session.TryFind(once.Sequence, out var recorded) && recorded.Slot == slot)
        {
            answer = recorded.Answer;
            return true;
        }

        answer = default;
        return false;
    }

    /// <summary>Whether a session exists and has not expired.</summary>
    public bool IsOpen(SessionKey key, long logTimeMs) => TryGet(key, logTimeMs, out _);

    /// <summary>Ends all sessions, so that none of their writes is executed from now on.</summary>
    public void Clear()
    {
        _byKey.Clear();
        _sessions.Clear();
        _expiryQueue.Clear();
        ResultCount = 0;
    }

    /// <summary>Ends the shard's own sessions that were opened after this entry.</summary>
    public void EndOwnAfter(LogIndex entry)
    {
        foreach (var session in Of(lineage: 0).ToArray())
        {
            if (session.Key.Id.Index > entry)
            {
                Remove(session);
            }
        }
    }

    /// <summary>
    /// The most bytes of Redis replies that the session of the admitted write can store. Once its long replies have used up
    /// their budget, only a short reply fits. Each session has its own budget, so that the results of a dead client block no other client.
    /// The budget is seldom used up, since the node that serves a Redis client acknowledges each long reply at once.
    /// </summary>
    public int FreeSpaceOfAdmitted()
    {
        var session = _admitted!;
        var budgetBytes = session.Terms.MaxResults * LongBytesPerResult;
        return session.LongBytes < budgetBytes ? RedisBatch.MaxReplyBytes : RecordedResult.MaxValueBytes;
    }

    /// <summary>Stores the result of the write that was admitted last, and has been executed.</summary>
    public void Record(WriteIdentity.InSession once, Slot slot, in CommandResult result)
    {
        var recorded = RecordedResult.Of(once.Sequence, slot, in result);
        _admitted!.Record(in recorded);
        ResultCount += recorded.Weight;
    }

    /// <summary>
    /// Keeps sessions from expiring during an outage. One entry may deduct only a limited time, a <em>step</em>, from a session's lifetime.
    /// If log time advances by more, this method extends the lifetime by the excess (<see cref="Lifetimes"/>).
    /// </summary>
    public void Skip(long fromMs, long toMs)
    {
        // _expiryQueue is not updated, since its times are allowed to be too early.
        for (var i = 0; i < _sessions.Count; i++)
        {
            var skippedMs = toMs - fromMs - Lifetimes.StepMs(_sessions[i].Terms.IdleMs);
            if (skippedMs > 0)
            {
                MakeWritable(_sessions[i]).LastUsedMs += skippedMs;
            }
        }
    }

    /// <summary>Removes expired sessions, in the order in which they expired.</summary>
    public void RemoveExpired(long logTimeMs)
    {
        var removed = 0;
        while (removed < MaxExpiredPerEntry && _expiryQueue.Count > 0)
        {
            var first = _expiryQueue.Min;
            if (first.AtMs > logTimeMs)
            {
                break;
            }

            ref var queued = ref CollectionsMarshal.GetValueRefOrNullRef(_byKey, first.Key);
            if (queued.Session.DueMs > first.AtMs)
            {
                // The session was used after it was queued, so it is queued again with its current expiry time.
                _expiryQueue.Remove(first);
                queued = queued with { QueuedMs = queued.Session.DueMs };
                _expiryQueue.Add((queued.QueuedMs, first.Key));
            }
            else
            {
                Remove(queued.Session);
                removed++;
            }
        }
    }

    /// <summary>The current sessions, by key. They will not change. This copies one reference per session.</summary>
    public Session[] Snapshot()
    {
        _edit++;
        return [.. _sessions];
    }

    /// <summary>
    /// Adds a session from a snapshot, or one that arrived with slots, with its results. It must come from
    /// <see cref="NewSession"/> of this table, and its key must not exist yet.
    /// </summary>
    public void Install(Session session)
    {
        ResultCount += session.Weight;
        Add(session);
    }

    /// <summary>Creates a session without results, for <see cref="Install"/>.</summary>
    public Session NewSession(SessionKey key, SessionTerms terms, long lastUsedMs) => new(key, terms, _edit) { LastUsedMs = lastUsedMs };

    /// <summary>The current sessions of a lineage, 0 for the shard's own. Valid until the next change.</summary>
    public ReadOnlySpan<Session> Of(int lineage)
    {
        var from = IndexOf(new SessionKey(lineage, default, default));
        var to = IndexOf(new SessionKey(lineage + 1, default, default));
        return CollectionsMarshal.AsSpan(_sessions)[from..to];
    }

    /// <summary>Removes the copies of a lineage, because none of its slots is here any more.</summary>
    public void RemoveLineage(int lineage)
    {
        foreach (var session in Of(lineage))
        {
            ResultCount -= session.Weight;
            _expiryQueue.Remove((_byKey[session.Key].QueuedMs, session.Key));
            _byKey.Remove(session.Key);
        }

        _sessions.RemoveAll(s => s.Key.Lineage == lineage);
    }

    /// <summary>Adds the whole table to a hash.</summary>
    public void AddTo(ref StableHash hash)
    {
        hash.Add((ulong)_sessions.Count);
        foreach (var session in _sessions)
        {
            hash.Add((uint)session.Key.Lineage);
            hash.Add(session.Key.Origin.Value);
            hash.Add(session.Key.Id.Index.Value);
            hash.Add(session.Key.Id.Offset);
            hash.Add((ulong)session.Terms.IdleMs);
            hash.Add((uint)session.Terms.Window);
            hash.Add((uint)session.Terms.MaxSessions);
            hash.Add((uint)session.Terms.MaxResults);
            hash.Add((ulong)session.LastUsedMs);
            hash.Add(session.Mark);
            hash.Add((ulong)session.Count);
            foreach (ref readonly var result in session.Results)
            {
                hash.Add(result.Sequence);
                hash.Add(((ulong)result.Slot.Value << 8) | (byte)result.Code);
                hash.Add(((ulong)result.Version.SlotEpoch << 32) | result.Version.ModeEpoch);
                hash.Add(result.Version.Counter);
                hash.Add(result.Version.Sub);
                hash.Add(result.Value);
            }
        }
    }

    // An expired session that is not removed yet counts as missing.
    private bool TryGet(SessionKey key, long logTimeMs, out Session session)
    {
        var found = _byKey.TryGetValue(key, out var queued);
        session = queued.Session;
        return found && session.DueMs > logTimeMs;
    }

    private void Add(Session session)
    {
        _byKey.Add(session.Key, new QueuedSession(session, session.DueMs));
        _sessions.Insert(IndexOf(session.Key), session);
        _expiryQueue.Add((session.DueMs, session.Key));
    }

    private void Remove(Session session)
    {
        ResultCount -= session.Weight;
        _expiryQueue.Remove((_byKey[session.Key].QueuedMs, session.Key));
        _byKey.Remove(session.Key);
        _sessions.RemoveAt(IndexOf(session.Key));
    }

    // Copies the session if a snapshot may still refer to it.
    private Session MakeWritable(Session session)
    {
        if (session.Edit == _edit)
        {
            return session;
        }

        var copy = session.Copy(_edit);
        _sessions[IndexOf(session.Key)] = copy;
        ref var queued = ref CollectionsMarshal.GetValueRefOrNullRef(_byKey, session.Key);
        queued = queued with { Session = copy };
        return copy;
    }

    // The index of the first session whose key is not lower. Most new sessions go to the end.
    private int IndexOf(SessionKey key)
    {
        var low = 0;
        var high = _sessions.Count;
        if (high > 0 && _sessions[high - 1].Key.CompareTo(key) < 0)
        {
            return high;
        }

        while (low < high)
        {
            var middle = (low + high) >>> 1;
            if (_sessions[middle].Key.CompareTo(key) < 0)
            {
                low = middle + 1;
            }
            else
            {
                high = middle;
            }
        }

        return low;
    }

    // A session and its time in _expiryQueue.
    private readonly record struct QueuedSession(Session Session, long QueuedMs);
}
