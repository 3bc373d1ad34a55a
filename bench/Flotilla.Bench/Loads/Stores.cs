using Flotilla.Bench.Servers;
using Flotilla.Client;
using Google.Protobuf;
using StackExchange.Redis;
using Kv = Flotilla.Contracts.Protos;

namespace Flotilla.Bench.Loads;

/// <summary>A client library's calls. They throw if they fail.</summary>
internal sealed record Store(IDisposable Connection, Func<byte[], byte[], Task> Put, Func<byte[], Task> Get)
{
    /// <summary>Puts many keys with one value, in one request if the library can.</summary>
    public Func<byte[][], byte[], Task> PutMany { get; init; } = (keys, value) => Task.WhenAll(keys.Select(key => Put(key, value)));
}

/// <summary>Connects the client libraries.</summary>
internal static class Stores
{
    /// <summary>Unary gRPC calls without idempotency keys, to Flotilla or etcd.</summary>
    public static async Task<Store> GrpcAsync(Cluster cluster, Route route, int clients)
    {
        var channels = await Channels.OpenAsync(cluster, route, clients);
        return cluster is EtcdCluster ? EtcdGrpc(channels) : FlotillaGrpc(channels);
    }

    /// <summary>HTTP to the leader of each key, without idempotency keys, as <c>flotilla bench</c> sends it.</summary>
    public static Store Http(NodeCluster nodes, int clients, bool autoBatch = false) => Of(new FlotillaClient(new FlotillaClientOptions
    {
        Endpoints = [.. nodes.Servers.Select(static server => server.Http)],
        Credentials = nodes.Credentials,
        DirectRouting = true,
        ExactlyOnce = false,
        AutoBatch = autoBatch,
        MaxIdleConnections = clients + 8,
    }));

    /// <summary><see cref="FlotillaClient"/> with its defaults.</summary>
    public static Store Client(NodeCluster nodes) => Of(new FlotillaClient(new FlotillaClientOptions
    {
        Endpoints = [.. nodes.Servers.Select(static server => server.Http)],
        Credentials = nodes.Credentials,
    }));

    /// <summary>The build's own <see cref="FlotillaDatabase"/> with its defaults, or StackExchange.Redis without <c>WAIT</c>.</summary>
    public static async Task<Store> DatabaseAsync(Cluster cluster)
    {
        if (cluster is NodeCluster nodes)
        {
            var connect = nodes.Build.WithItsClient.GetType(typeof(Stores).FullName!)!.GetMethod(nameof(ConnectDatabase))!;
            var calls = ((IDisposable Connection, Func<byte[], byte[], Task> Put, Func<byte[], Task> Get))connect
                .Invoke(null, [nodes.ConnectionString])!;
            return new Store(calls.Connection, calls.Put, calls.Get);
        }

        var redis = await ConnectionMultiplexer.ConnectAsync($"{cluster.Servers[0].Resp}");
        var database = redis.GetDatabase();
        return new Store(redis, (key, value) => database.StringSetAsync(key, value), key => database.StringGetAsync(key));
    }

    /// <summary>Runs in <see cref="Build.WithItsClient"/>, which shares only the framework's types with its caller.</summary>
    public static (IDisposable, Func<byte[], byte[], Task>, Func<byte[], Task>) ConnectDatabase(string connectionString)
    {
        var database = FlotillaDatabase.Connect(connectionString);
        return (database, async (key, value) => await database.PutAsync(key, value), async key => await database.GetAsync(key));
    }

    private static Store Of(FlotillaClient client)
    {
        return new Store(
            client,
            async (key, value) => Check((await client.PutAsync(key, value)).Outcome),
            async key => Check((await client.GetAsync(key)).Outcome))
        {
            PutMany = async (keys, value) =>
            {
                foreach (var result in await client.BatchAsync([.. keys.Select(key => BatchCommand.Put(key, value))]))
                {
                    Check(result.Outcome);
                }
            },
        };

        static void Check(CallOutcome outcome)
        {
            if (outcome != CallOutcome.Ok)
            {
                throw new IOException($"the outcome of a call was {outcome}");
            }
        }
    }

    private static Store FlotillaGrpc(Channels channels)
    {
        return new Store(
            channels,
            (key, value) => channels.CallAsync("/flotilla.v1.KV/Put", Put(key, value), Kv.PutResponse.Parser),
            key => channels.CallAsync("/flotilla.v1.KV/Get", new Kv.GetRequest { Key = Bytes(key) }, Kv.GetResponse.Parser))
        {
            PutMany = async (keys, value) =>
            {
                var request = new Kv.BatchRequest { Commands = { keys.Select(key => new Kv.BatchCommand { Put = Put(key, value) }) } };
                var answer = await channels.CallAsync("/flotilla.v1.KV/Batch", request, Kv.BatchResponse.Parser);
                if (answer.Results.FirstOrDefault(static result => result.Failure is not null) is { } failed)
                {
                    throw new IOException($"{failed.Failure}");
                }
            },
        };

        static Kv.PutRequest Put(byte[] key, byte[] value) => new() { Key = Bytes(key), Value = Bytes(value) };
    }

    private static Store EtcdGrpc(Channels channels)
    {
        return new Store(
            channels,
            (key, value) => channels.CallAsync("/etcdserverpb.KV/Put", Put(key, value), Etcd.PutResponse.Parser),
            key => channels.CallAsync("/etcdserverpb.KV/Range", new Etcd.RangeRequest { Key = Bytes(key) }, Etcd.RangeResponse.Parser))
        {
            PutMany = (keys, value) =>
            {
                var request = new Etcd.TxnRequest { Success = { keys.Select(key => new Etcd.RequestOp { RequestPut = Put(key, value) }) } };
                return channels.CallAsync("/etcdserverpb.KV/Txn", request, Etcd.TxnResponse.Parser);
            },
        };

        static Etcd.PutRequest Put(byte[] key, byte[] value) => new() { Key = Bytes(key), Value = Bytes(value) };
    }

    private static ByteString Bytes(byte[] bytes) => UnsafeByteOperations.UnsafeWrap(bytes);
}
