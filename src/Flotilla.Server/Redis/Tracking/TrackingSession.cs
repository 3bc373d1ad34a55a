using Flotilla.Node;
using Flotilla.Redis;
using Flotilla.Server.Redis.Clients;

namespace Flotilla.Server.Redis.Tracking;

/// <summary>
/// The state of one client between <c>CLIENT TRACKING ON</c> and <c>OFF</c>. The lock of the <see cref="Tracker"/> protects it.
/// <para>While the client has commands in flight, its invalidations are held back. An invalidation that overtook the reply to a read would
/// find nothing in the cache, and the old value in that reply would then stay there.</para>
/// </summary>
/// <param name="client">The client that reads.</param>
/// <param name="held">Takes the invalidations that are held back.</param>
internal sealed class TrackingSession(RedisClient client, InvalidationQueue held)
{
    private readonly InvalidationSender _ownSender = client.Tracking.Sender;

    /// <summary>The client's options. Any thread may read them.</summary>
    public TrackingOptions Options { get; set; } = new();

    /// <summary>The client's recent writes; null unless it uses <c>NOLOOP</c>.</summary>
    public OwnWrites? OwnWrites { get; set; }

    /// <summary>The keys that the client has read. Only <see cref="TrackedKeys"/> changes the set.</summary>
    public HashSet<TrackedKey> Keys { get; } = [];

    /// <summary>The key prefix of the client's database 0.</summary>
    public ReadOnlyMemory<byte> DefaultDatabase { get; set; }

    /// <summary>The client has commands in flight, or replies that it has not been sent. Only the client's own task sets it.</summary>
    public bool IsHolding { get; set; }

    /// <summary>The invalidations that are being held back.</summary>
    public InvalidationQueue Held => held;

    /// <summary>An invalidation was lost, because the target of <c>REDIRECT</c> has closed. Any thread may read it.</summary>
    public bool IsRedirectBroken { get; set; }

    /// <summary>If set, the client gets regular flushes, and the last one at or after this <see cref="Machine.NowMs"/>.</summary>
    public long? FlushesUntilMs { get; set; }

    /// <summary>Whether a record is in a database that the client can select.</summary>
    public bool CanSelectDatabaseOf(ReadOnlySpan<byte> key)
    {
        var database = key[..RedisDatabase.PrefixLength(key)];
        var isNumbered = RedisDatabase.NumberOf(database) > 0;
        return database.SequenceEqual(DefaultDatabase.Span) || (isNumbered && !client.Ends.IsCluster);
    }

    /// <summary>Whether <c>NOLOOP</c> hides a change from the client. Ask only once for each change.</summary>
    public bool Ignores(WatchEvent? change) => change is not null && OwnWrites?.TryClaim(change) == true;

    /// <summary>Sends an invalidation, or holds it back.</summary>
    public void Invalidate(in Invalidation invalidation)
    {
        if (IsHolding)
        {
            held.Add(in invalidation);
        }
        else
        {
            FindSender()?.Add(in invalidation);
        }
    }

    /// <summary>Tells the client to drop its whole cache, after any replies that are still to come.</summary>
    public void FlushAll()
    {
        if (IsHolding)
        {
            held.FlushAll();
        }

        // A client can't tell which of two connections was first, so the target of a REDIRECT need not wait for the replies.
        if (!IsHolding || Options.Redirect is not null)
        {
            FindSender()?.FlushAll(isUrgent: false);
        }
    }

    /// <summary>Tells the client to drop its whole cache: at once, and again after any replies that are still to come.</summary>
    public void FlushAllAtOnce()
    {
        if (IsHolding)
        {
            held.FlushAll();
        }

        FindSender()?.FlushAll(isUrgent: true);
    }

    /// <summary>Stops holding invalidations back, and returns those that were held.</summary>
    public Invalidations EndHolding()
    {
        IsHolding = false;
        return held.Take();
    }

    // The sender of the connection that gets the invalidations. Null if that connection has closed; the client is then told so.
    private InvalidationSender? FindSender()
    {
        if (Options.Redirect is not { } target)
        {
            return _ownSender;
        }

        if (!target.Tracking.Sender.IsClosed)
        {
            return target.Tracking.Sender;
        }

        IsRedirectBroken = true;
        _ownSender.ReportBrokenRedirect(target.Id);
        return null;
    }
}
