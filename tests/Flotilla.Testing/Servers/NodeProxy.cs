using System.Collections.Concurrent;
using System.Text;
using Flotilla.Contracts;
using Flotilla.Contracts.Security;
using Flotilla.Machines.Connections;
using Flotilla.Node;
using Flotilla.Shards.Requests;
using Flotilla.Simulation.WholeNodes;
using Flotilla.Topology;
using Flotilla.Topology.Descriptors;
using Flotilla.Wire.Peers;
using Microsoft.AspNetCore.Builder;
using Microsoft.AspNetCore.Http;
using Microsoft.AspNetCore.Http.Features;

namespace Flotilla.Testing.Servers;

/// <summary>
/// A real loopback port in front of a simulated node, for the .NET client and the command line. <see cref="Script"/> can refuse, delay
/// and break requests. Disposing it ends the node's cluster.
/// </summary>
public class NodeProxy : IAsyncDisposable
{
    private readonly SteppedCluster _cluster;
    private readonly int _node;
    private readonly WebApplication _app;
    private readonly TaskCompletionSource _disposed = new(TaskCreationOptions.RunContinuationsAsynchronously);
    private readonly ConcurrentDictionary<(string Key, string Version), bool> _versions = new();
    private readonly Notifier _changed = new();

    internal NodeProxy(SteppedCluster cluster, int node, Credentials? tls)
    {
        _cluster = cluster;
        _node = node;
        _app = Loopback.Server(tls);
    }

    public HostPort Address { get; private set; }

    public string Url => $"http://{Address}";

    /// <summary>The clock for clients. The node's time follows it.</summary>
    public ManualClock Clock => _cluster.Clock;

    /// <summary>Decides about each request, and each command of a batch. Null passes it on.</summary>
    public Func<Seen, Twist?> Script { get; set; } = static _ => null;

    /// <summary>All that <see cref="Script"/> has seen. That is not the probes by which a client checks an address.</summary>
    public ConcurrentQueue<Seen> Requests { get; } = new();

    /// <summary>The key of each write through this proxy that has made a new version. A repeated answer adds none.</summary>
    public ConcurrentQueue<string> Applied { get; } = new();

    /// <summary>False hides <c>/time</c>, as in release 1.10.0.</summary>
    public bool HasTimeRoute { get; set; } = true;

    /// <summary>Called when a request begins to hang. The client waits for it then, so a test can move the client's clock.</summary>
    public Action Hanging { get; set; } = static () => { };

    /// <summary>Called when the node has answered a request, before the client learns of it.</summary>
    public Action<Seen> Answered { get; set; } = static _ => { };

    /// <summary>The id of the cluster. Clusters of the same shape have the same one.</summary>
    public string ClusterId => _cluster.Run(nodes => Task.FromResult($"{nodes[_node].Gateway.Status.ClusterId:x16}"));

    /// <summary>The number of records in the cluster.</summary>
    public int Count => _cluster.Run(async nodes =>
    {
        var count = 0;
        ReadOnlyMemory<byte>? next = ReadOnlyMemory<byte>.Empty;
        while (next is { } from)
        {
            var page = await nodes[_node].Gateway.ScanAsync(new ScanRequest(from, default, 1000, 1 << 20), CallOptions.Default);
            Assert.Equal(ResultCode.Ok, page.Code);
            count += page.Records.Count;
            next = page.Next;
        }

        return count;
    });

    /// <summary>Starts a proxy with a cluster of one node behind it.</summary>
    public static async Task<NodeProxy> StartAsync(ManualClock? clock = null, Credentials? tls = null, int shards = 1)
    {
        var proxy = new NodeProxy(new SteppedCluster(nodes: 1, shards, clock), node: 0, tls);
        await proxy.ListenAsync();
        return proxy;
    }

    /// <summary>The value that the node has for a key; null for none.</summary>
    public string? Get(string key) => _cluster.Run(nodes => nodes[_node].Gateway.ReadAsync(key));

    /// <summary>The version that the node has for a key.</summary>
    public string VersionOf(string key)
    {
        var get = new Seen("GET", key, $"/kv/{Uri.EscapeDataString(key)}", [], new HeaderDictionary());
        var answer = _cluster.Run(nodes => _cluster.ExchangeAsync(nodes, _node, get));
        Assert.Equal(200, answer.Status);
        return answer.Version;
    }

    /// <summary>Stores a record at the node, unseen by the script.</summary>
    public void Set(string key, byte[] value) => Set([key], value);

    /// <summary>Stores one value under many keys at the node, unseen by the script.</summary>
    public void Set(IEnumerable<string> keys, byte[] value)
    {
        var puts = keys.Select(key => Command.Put(GatewayText.Bytes(key), value)).ToList();
        var answers = _cluster.Run(nodes => nodes[_node].Gateway.ExecuteManyAsync(puts, CallOptions.Default));
        Assert.All(answers, static answer => Assert.Equal(ResultCode.Ok, answer.Result.Code));
    }

    /// <summary>A key whose slot a shard owns.</summary>
    public string KeyIn(int shard)
    {
        var ranges = _cluster.Run(nodes => Task.FromResult(nodes[_node].Gateway.Status.Shards[shard - 1].Ranges));
        return Enumerable.Range(0, 1000).Select(static i => $"k{i}").First(key => IsOwned(Slot.Of(Encoding.UTF8.GetBytes(key)).Value));

        bool IsOwned(int slot) => ranges.Any(range => range.First <= slot && slot <= range.Last);
    }

    /// <summary>Switches the mode of a shard.</summary>
    public void SwitchTo(ShardMode mode, int shard = 1)
    {
        var answer = _cluster.Run(nodes => nodes[_node].Changes.SetModeAsync(mode, [new ShardId(shard)], false, TimeSpan.FromSeconds(10)));
        Assert.Equal(ChangeCode.Done, answer.Code);
    }

    /// <summary>Waits for a condition about <see cref="Requests"/> or <see cref="Applied"/>.</summary>
    public Task UntilAsync(Func<bool> condition, string what) => _changed.UntilAsync(condition, what);

    /// <summary>Completes when the node has begun the next watch. Call it before the watch is sent.</summary>
    public Task NextWatchAsync()
    {
        var hasBegun = false;
        Answered = seen => hasBegun = hasBegun || seen.Path == "/watch";
        return UntilAsync(() => hasBegun, "a watch has begun");
    }

    public async ValueTask DisposeAsync()
    {
        _disposed.TrySetResult();
        await _app.DisposeAsync();
        await _cluster.DisposeAsync();
        GC.SuppressFinalize(this);
    }

    internal async Task ListenAsync()
    {
        _app.Run(HandleAsync);
        await _app.StartAsync();
        Address = new HostPort("127.0.0.1", new Uri(_app.Urls.First()).Port);
        _cluster.Addresses[_node] = Address;
    }

    /// <summary>Whether a request is hidden from <see cref="Script"/> and <see cref="Requests"/>.</summary>
    protected virtual bool IsProbe(Seen seen) => seen.Path is "/livez" or "/status" or "/time";

    /// <summary>The answer to a request that the script lets through.</summary>
    protected virtual Task<HttpAnswer> AnswerAsync(Seen seen) => seen.Path switch
    {
        "/livez" => Task.FromResult(new HttpAnswer(200, [])), // So a test that refuses all else starts no node.
        "/time" when !HasTimeRoute => Task.FromResult(HttpAnswer.UnknownRoute),
        _ => _cluster.RunAsync(nodes => _cluster.ExchangeAsync(nodes, _node, seen)),
    };

    private static async Task<Seen> ReadAsync(HttpContext context)
    {
        var target = context.Features.Get<IHttpRequestFeature>()!.RawTarget;
        using var body = new MemoryStream();
        await context.Request.Body.CopyToAsync(body, context.RequestAborted);
        var key = target.StartsWith("/kv/", StringComparison.Ordinal) ? Uri.UnescapeDataString(target.Split('?')[0][4..]) : "";
        if (context.Request.Query["keyBase64"] is [{ } base64])
        {
            key = Encoding.UTF8.GetString(Convert.FromBase64String(base64));
        }

        var headers = new HeaderDictionary(context.Request.Headers.ToDictionary(StringComparer.OrdinalIgnoreCase));
        var security = context.Features.Get<ConnectionSecurity>();
        return new Seen(context.Request.Method, key, target, body.ToArray(), headers) { Security = security };
    }

    private async Task HandleAsync(HttpContext context)
    {
        var seen = await ReadAsync(context);
        try
        {
            if (seen.Path == "/batch")
            {
                var batch = new ProxiedBatch(seen, Decide);
                await ServeAsync(context, batch.Twist, () => batch.SendAsync(PassOnAsync, NoteSuccess));
            }
            else
            {
                var twist = IsProbe(seen) ? null : Decide(seen);
                if (twist is Twist.Forward)
                {
                    seen = seen with { Target = seen.Target.Replace("forward=false", "forward=true", StringComparison.Ordinal) };
                }

                await ServeAsync(context, twist, () => PassOnAsync(seen));
            }
        }
        catch (HttpRequestException)
        {
            context.Abort(); // The node is gone.
        }
    }

    private Twist? Decide(Seen seen)
    {
        Requests.Enqueue(seen);
        var twist = Script(seen);
        _changed.Notify();
        return twist;
    }

    private async Task<HttpAnswer> PassOnAsync(Seen seen)
    {
        var answer = await AnswerAsync(seen);
        if (answer is { Status: 200, Version: not "" })
        {
            NoteSuccess(seen, answer.Version);
        }

        Answered(seen);
        _changed.Notify();
        return answer;
    }

    private void NoteSuccess(Seen seen, string version)
    {
        if (seen.Method != "GET" && _versions.TryAdd((seen.Key, version), true))
        {
            Applied.Enqueue(seen.Key);
            _changed.Notify();
        }
    }

    private async Task ServeAsync(HttpContext context, Twist? twist, Func<Task<HttpAnswer>> passOn)
    {
        if (twist is Twist.Break { Apply: true } or Twist.Hang { Apply: true } or Twist.Proxy)
        {
            _ = await passOn();
        }

        switch (twist)
        {
            case Twist.Refuse refusal:
                await HttpAnswer.Of(refusal).WriteAsync(context);
                return;
            case Twist.Proxy proxy:
                await new HttpAnswer(proxy.Status, [.. "<html>no healthy upstream</html>"u8]).WriteAsync(context);
                return;
            case Twist.Break:
                context.Abort();
                return;
            case Twist.Hang hang:
                await HangAsync(context, hang.Begin);
                return;
            case Twist.Leave:
                context.Response.Headers.Connection = "close";
                break;
            case Twist.Wait wait:
                await wait.Until;
                break;
            default:
                break;
        }

        await (await passOn()).WriteAsync(context);
    }

    private async Task HangAsync(HttpContext context, string? beginning)
    {
        if (beginning is not null)
        {
            await context.Response.WriteAsync(beginning, context.RequestAborted);
        }

        Hanging();
        await _disposed.Task.WaitAsync(context.RequestAborted).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        context.Abort();
    }
}
