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
    /// <summary>The longest idle time. It is shorter than the idle timeouts of nodes (130 s) and of common load balancers.</summary>
    public const long LongestMs = 60_000;

    /// <summary>
    /// The idle time after which a connection needs a probe. A node with many connections may close one after a second, and a write on a
    /// closed connection could end with an unknown outcome.
    /// </summary>
    public const long TrustedMs = 1_000;

    private readonly List<(T Connection, long AnsweredAt)> _connections = [];

    /// <summary>The number of idle connections.</summary>
    public int Count => _connections.Count;

    /// <summary>Keeps a connection whose last response arrived at this time, in milliseconds. Returns false if the pool is full.</summary>
    public bool TryAdd(T connection, long answeredAt)
    {
        if (_connections.Count >= most)
        {
            return false;
        }

        _connections.Add((connection, answeredAt));
        return true;
    }

    /// <summary>Takes the best connection, if there is one, and says whether it must answer a probe first.</summary>
    public bool TryTake(long now, out T? connection, out bool mustAnswer)
    {
        (connection, mustAnswer) = (default, false);
        if (_connections.Count == 0)
        {
            return false;
        }

        var newest = _connections[^1];
        connection = newest.Connection;
        mustAnswer = now - newest.AnsweredAt > TrustedMs;
        _connections.RemoveAt(_connections.Count - 1);
        return true;
    }

    /// <summary>Takes all connections that have not answered since this time. Close them.</summary>
    public IReadOnlyList<T> TakeSilentSince(long time)
    {
        var silent = _connections.Where(idle => idle.AnsweredAt < time).Select(static idle => idle.Connection).ToList();
        _connections.RemoveAll(idle => idle.AnsweredAt < time);
        return silent;
    }
}
