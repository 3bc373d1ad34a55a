using Flotilla.Machines.Sockets;

namespace Flotilla.Server.Redis.Connection;

/// <summary>
/// Assigns the connections of a Redis server to event loops. A new connection gets the next loop in turn, and may later move to the loop
/// of its shard (<see cref="LoopAffinity"/>). Thread-safe.
/// </summary>
/// <param name="loops">The loops of the process.</param>
internal sealed class ConnectionLoops(EventLoops loops)
{
    /// <summary>
    /// A loop accepts moves until it has this multiple of an even share of the connections. Sockets cost more CPU time than short commands
    /// do, so an application with a single database would be slower if one loop had to serve all its connections.
    /// </summary>
    private const int MaxShares = 2;

    private readonly int[] _connectionsByLoop = new int[loops.All.Count];
    private int _connections;

    /// <summary>Whether there is more than one loop, so that a connection can move.</summary>
    public bool AreSeveral { get; } = loops.All.Count > 1;

    /// <summary>Gives a new connection to a loop. Call <see cref="Remove"/> when the connection has ended.</summary>
    public LoopSocket Add(TcpSocket accepted)
    {
        var socket = loops.Next().Add(accepted);
        Interlocked.Increment(ref _connectionsByLoop[socket.Loop.Number]);
        Interlocked.Increment(ref _connections);
        return socket;
    }

    /// <summary>Stops counting a connection that has ended.</summary>
    public void Remove(LoopSocket socket)
    {
        Interlocked.Decrement(ref _connectionsByLoop[socket.Loop.Number]);
        Interlocked.Decrement(ref _connections);
    }

    /// <summary>
    /// Moves a connection to a loop, unless that loop has too many. Concurrent moves may exceed the limit slightly, which is harmless.
    /// </summary>
    /// <exception cref="IOException">The connection is unusable.</exception>
    public void MoveIfAllowed(LoopSocket socket, EventLoop target)
    {
        var maxConnections = (double)MaxShares * Volatile.Read(ref _connections) / _connectionsByLoop.Length;
        if (Volatile.Read(ref _connectionsByLoop[target.Number]) < maxConnections)
        {
            Interlocked.Decrement(ref _connectionsByLoop[socket.Loop.Number]);
            Interlocked.Increment(ref _connectionsByLoop[target.Number]);
            socket.MoveTo(target);
        }
    }
}
