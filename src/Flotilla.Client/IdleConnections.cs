namespace Flotilla.Client;

/// <summary>
/// Tracks the idle connections to one endpoint, and which of them can be reused. A load balancer, a firewall or a crashed machine drops
/// connections silently, and usually all of them at once. Has no sockets and no clock. Not thread-safe.
/// </summary>
/// <remarks>
/// <list type="number">
/// <item>The connection that was used last is used first, so those that are not needed grow old.</item>
/// <item>After <see cref="LongestMs"/> without an answer a connection is closed.</item>
/// <item>After <see cref="TrustedMs"/> it must answer a probe before a request is sent on it.</item>
/// <item>When a request gets no answer, all connections that have not answered since it was sent are closed. So the next attempt
/// uses one that works, or a new one.</item>
/// </list>
/// </remarks>
/// <typeparam name="T">A connection.</typeparam>
/// <param name="most">How many are kept.</param>
internal sealed class IdleConnections<T>(int most)
{
    /// <summary>Below the 130 s after which nodes close a connection, and the times of common load balancers.</summary>
    public const long LongestMs = 60_000;

    /// <summary>A node that has many connections may close one after a second, so a write on it could end in doubt.</summary>
    public const long TrustedMs = 1_000;

    private readonly List<(T Connection, long AnsweredAt)> _all = [];

    /// <summary>The number of idle connections.</summary>
    public int Count => _all.Count;

    /// <summary>Keeps a connection whose last response arrived at this time, in milliseconds. Returns false if the pool is full.</summary>
    public bool TryAdd(T connection, long answeredAt)
    {
        if (_all.Count >= most)
        {
            return false;
        }

        _all.Add((connection, answeredAt));
        return true;
    }

    /// <summary>Takes the best connection, if there is one, and says whether it must answer a probe first.</summary>
    public bool TryTake(long now, out T? connection, out bool mustAnswer)
    {
        (connection, mustAnswer) = (default, false);
        if (_all.Count == 0)
        {
            return false;
        }

        (connection, var answeredAt) = _all[^1];
        mustAnswer = now - answeredAt > TrustedMs;
        _all.RemoveAt(_all.Count - 1);
        return true;
    }

    /// <summary>Takes all connections that have not answered since this time. Close them.</summary>
    public IReadOnlyList<T> TakeSilentSince(long time)
    {
        var silent = _all.Where(one => one.AnsweredAt < time).Select(static one => one.Connection).ToList();
        _all.RemoveAll(one => one.AnsweredAt < time);
        return silent;
    }
}
