using Flotilla.Machines.Sockets;

namespace Flotilla.Server.Redis.Connection;

/// <summary>
/// Moves the connection of a client that works in a Redis database to the event loop of that database's shard, so that its requests wake
/// no other thread. Only the client's own task uses this class.
/// </summary>
/// <param name="client">The client.</param>
internal sealed class LoopAffinity(RedisClient client)
{
    /// <summary>
    /// A connection moves after this many consecutive requests for the same loop. So a short connection does not pay for a move, and
    /// neither does a connection on which a library alternates between databases.
    /// </summary>
    public const int RequestsBeforeMove = 4;

    private readonly ConnectionLoops _loops = client.Server.Loops;
    private EventLoop? _wanted;
    private int _requests;

    /// <summary>Call it when all commands that arrived together are answered, and their replies are sent.</summary>
    /// <exception cref="IOException">The connection is unusable.</exception>
    public void EndRequest()
    {
        if (!_loops.AreSeveral)
        {
            return;
        }

        var wanted = client.State.Database is { } database ? client.Served.Probes?.LoopOf(database.Slot) : null;
        _requests = wanted == _wanted ? Math.Min(_requests + 1, RequestsBeforeMove) : 1;
        _wanted = wanted;

        var stream = client.Stream;
        if (wanted is null || wanted == stream.Socket.Loop || _requests < RequestsBeforeMove)
        {
            return;
        }

        // No read or write may be in progress during a move. A client that gets messages would gain nothing from a move, because it waits
        // for them on the thread pool.
        if (stream.IsIdle && !client.GetsMessages && !client.HasEnded)
        {
            _loops.MoveIfAllowed(stream.Socket, wanted);
        }
    }
}
