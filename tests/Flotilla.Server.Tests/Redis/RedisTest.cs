using System.Text;
using Flotilla.Contracts;
using Flotilla.Machines.Sockets;
using Flotilla.Node;
using Flotilla.Node.Replicas.Memory;
using Flotilla.Server.Redis;
using Flotilla.Server.Requests;
using Flotilla.Server.Tests.Fakes;
using Flotilla.Shards.Requests.Batches;
using Flotilla.Shards.State.Records;
using Flotilla.Testing;
using Flotilla.Topology;
using Microsoft.Extensions.Logging.Abstractions;

namespace Flotilla.Server.Tests.Redis;

/// <summary>A Redis port in front of a store in memory.</summary>
public abstract class RedisTest : IAsyncDisposable
{
    private readonly List<RedisConnection> _clients = [];

    private protected FakeGateway Store { get; } = new();

    private protected FakeProbes Probes { get; } = new();

    private protected RequestMemory Memory { get; } = new(128 << 20);

    private protected RedisServer Server { get; private set; } = null!;

    public async ValueTask DisposeAsync()
    {
        _clients.ForEach(static client => client.Dispose());
        await Server.DisposeAsync();
        Server.Options.Loops?.Dispose();
        GC.SuppressFinalize(this);
    }

    /// <summary>Sends commands as one pipeline, and returns their replies. Errors are truncated after their first word.</summary>
    private protected static async Task<string> CallAsync(RedisConnection client, params string[] commands)
    {
        await client.WriteAsync(string.Concat(commands.Select(static command => $"{command}\r\n")));
        var replies = new List<string?>();
        while (replies.Count < commands.Length)
        {
            var reply = await client.ReadAsync();
            replies.Add(reply is ['-', ..] ? reply.Split(' ')[0] : reply);
        }

        return string.Join(' ', replies);
    }

    /// <summary>Starts the port, and returns a first client.</summary>
    private protected async Task<RedisConnection> StartAsync(
        Func<RedisServerOptions, RedisServerOptions>? change = null, bool isLoading = false)
    {
        var options = new RedisServerOptions(new RequestLimits { Memory = Memory }) { Listen = new HostPort("127.0.0.1", 0) };
        Server = await RedisServer.StartAsync(
            change?.Invoke(options) ?? options, NullLoggerFactory.Instance, TestContext.Current.CancellationToken);
        if (!isLoading)
        {
            Server.Serve(new Served(Store) { Probes = Probes });
        }

        return await OpenAsync();
    }

    private protected async Task<RedisConnection> OpenAsync()
    {
        _clients.Add(await RedisConnection.OpenAsync(Server.Address!.Value.Port));
        return _clients[^1];
    }
}
