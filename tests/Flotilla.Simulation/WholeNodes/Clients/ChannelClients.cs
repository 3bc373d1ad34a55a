using System.Net.Sockets;
using Flotilla.Simulation.WholeNodes.Runs;
using Flotilla.Testing;
using Flotilla.Testing.Machines;

namespace Flotilla.Simulation.WholeNodes.Clients;

/// <summary>
/// A publisher of numbered messages, and a subscriber at each first node. A message that was answered is not overtaken, and a subscriber
/// that has missed one does not stay connected.
/// </summary>
internal sealed class ChannelClients(WholeRun run)
{
    private readonly List<int> _answered = [];
    private readonly List<(WholeNode Node, int After, List<int> Got)> _connected = [];
    private int _published;

    public async Task PublishAsync()
    {
        using var session = new RedisSession(run);
        for (; !run.IsOver; await run.PauseAsync(0.3))
        {
            if (await session.OpenAsync() && await session.CallAsync(["PUBLISH", "news", $"{++_published}"]) is [[':', ..]])
            {
                _answered.Add(_published);
            }
        }
    }

    public Task SubscribeAsync() => Task.WhenAll(run.Supervisor.Nodes.ToList().Select(node => run.BeginAsync(SubscribeAsync(node))));

    /// <summary>Call it when the publisher has ended.</summary>
    public async Task CheckAsync()
    {
        for (var end = run.World.Now + TimeSpan.FromSeconds(6); Missed().FirstOrDefault() is { } missed; await Claim.PassAsync(0.1))
        {
            WholeRun.Require(run.World.Now < end, missed);
        }

        IEnumerable<string> Missed() => _connected.Where(one => run.Supervisor.Nodes.Contains(one.Node)).SelectMany(one => _answered
            .Where(number => number > one.After && !one.Got.Contains(number))
            .Select(number => $"Channel: a subscriber at {one.Node.Host} is still connected, and has missed message {number}"));
    }

    private async Task SubscribeAsync(WholeNode node)
    {
        for (; run.Supervisor.Nodes.Contains(node); await run.PauseAsync(1))
        {
            try
            {
                using var connection = await RedisConnection.OpenAsync(node.Options.Resp!.Value);
                if (await connection.CallAsync("SUBSCRIBE", "news") is ['*', ..])
                {
                    await ReadAsync(node, connection);
                }
            }
            catch (Exception e) when (e is SocketException or IOException or TimeoutException)
            {
                run.Count("Redis port not reached");
            }
        }
    }

    private async Task ReadAsync(WholeNode node, RedisConnection connection)
    {
        var (got, process) = (new List<int>(), node.Process);
        _connected.Add((node, _published, got));

        // A host that has lost power closes nothing. A real client would find out by a ping.
        for (var read = connection.ReadAsync(); !process.IsDead; read = connection.ReadAsync())
        {
            while (!read.IsCompleted && !process.IsDead)
            {
                await Task.WhenAny(read, Claim.PassAsync(1));
            }

            if (process.IsDead || await read is not { } message)
            {
                break;
            }

            var number = int.Parse(message[(message.LastIndexOf('$') + 1)..^1]);
            run.Count("message");
            WholeRun.Require(
                !got.Contains(number) && !(_answered.Contains(number) && got.Exists(earlier => earlier > number)),
                $"Channel: a subscriber at {node.Host} gets message {number} after {got.LastOrDefault()}");
            got.Add(number);
        }

        _connected.RemoveAll(one => one.Got == got);
        run.Count("subscriber disconnected");
    }
}
