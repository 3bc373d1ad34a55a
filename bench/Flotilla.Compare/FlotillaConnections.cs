using Flotilla.Client;
using Flotilla.Contracts.Protos;
using Flotilla.Wire.Rpc;

namespace Flotilla.Compare;

/// <summary>Flotilla over unary gRPC to any node, like etcd.</summary>
internal sealed class FlotillaRpcConnection(IReadOnlyList<RpcChannel> channels, int client) : RpcConnection(channels, client)
{
    private const string Service = "/flotilla.v1.KV/";

    public override Task<bool> PutAsync(byte[] key, byte[] value) => CallAsync(Service + "Put", Put(key, value), PutResponse.Parser);

    public override Task<bool> GetAsync(byte[] key) => CallAsync(Service + "Get", new GetRequest { Key = Bytes(key) }, GetResponse.Parser);

    public override Task<bool> LoadAsync(IReadOnlyList<byte[]> keys, byte[] value)
    {
        var request = new BatchRequest();
        request.Commands.AddRange(keys.Select(key => new Contracts.Protos.BatchCommand { Put = Put(key, value) }));
        return CallAsync(Service + "Batch", request, BatchResponse.Parser, answer => answer.Results.All(result => result.Failure is null));
    }

    private static PutRequest Put(byte[] key, byte[] value) => new() { Key = Bytes(key), Value = Bytes(value) };
}

/// <summary>Flotilla with its own client, like <c>flotilla bench</c>: HTTP to the leader of the key's shard.</summary>
internal sealed class FlotillaHttpConnection(FlotillaClient client) : IConnection
{
    public async Task<bool> PutAsync(byte[] key, byte[] value) => (await client.PutAsync(key, value)).Outcome == CallOutcome.Ok;

    public async Task<bool> GetAsync(byte[] key) => (await client.GetAsync(key)).Outcome is CallOutcome.Ok or CallOutcome.NotFound;

    public async Task<bool> LoadAsync(IReadOnlyList<byte[]> keys, byte[] value)
    {
        var results = await client.BatchAsync([.. keys.Select(key => Client.BatchCommand.Put(key, value))]);
        return results.All(result => result.Outcome == CallOutcome.Ok);
    }

    public void Dispose() => client.Dispose();
}

/// <summary>Flotilla as an application uses it: all callers share one connection with its defaults. Failures end the program.</summary>
internal sealed class FlotillaDatabaseConnection(FlotillaDatabase database) : IConnection
{
    public async Task<bool> PutAsync(byte[] key, byte[] value) => await database.PutAsync(key, value) != RecordVersion.None;

    public async Task<bool> GetAsync(byte[] key) => await database.GetAsync(key) is not null;

    public async Task<bool> LoadAsync(IReadOnlyList<byte[]> keys, byte[] value) =>
        (await Task.WhenAll(keys.Select(key => PutAsync(key, value)))).All(static isDone => isDone);

    public void Dispose() => database.Dispose();
}
