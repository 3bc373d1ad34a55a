using Flotilla.Bench.Servers;
using Flotilla.Wire.Rpc;
using Google.Protobuf;

namespace Flotilla.Bench.Loads;

/// <summary>gRPC channels that are used round-robin. Each serves only a few clients, because an HTTP/2 connection has a lock.</summary>
internal sealed class Channels(RpcChannel[] channels) : IDisposable
{
    private uint _calls;

    public static async Task<Channels> OpenAsync(Cluster cluster, Route route, int clients)
    {
        var servers = await cluster.ServersAsync(route);
        var options = new RpcChannelOptions { Credentials = (cluster as NodeCluster)?.Credentials };
        var count = Math.Max(servers.Length, Math.Min(clients / 8, 24));
        return new Channels([.. Enumerable.Range(0, count).Select(i => new RpcChannel(servers[i % servers.Length].Rpc, options))]);
    }

    public async Task<T> CallAsync<T>(string path, IMessage request, MessageParser<T> parser)
        where T : class, IMessage<T> =>
        await channels[Interlocked.Increment(ref _calls) % channels.Length].UnaryAsync(path, request, parser, TimeSpan.FromSeconds(10));

    public void Dispose() => Array.ForEach(channels, static channel => channel.Dispose());
}
