using System.Collections.Concurrent;
using System.IO.Pipelines;
using System.Text;
using Flotilla.Contracts;
using Flotilla.Node;
using Flotilla.Simulation.WholeNodes;
using Flotilla.Testing.Machines;

namespace Flotilla.Testing.Servers;

/// <summary>
/// A <see cref="SimulatedCluster"/> for callers on real threads. It runs their steps one after the other on a thread of its own, and its
/// virtual time does not advance in between. Before each step it lets the time pass that has passed on <see cref="Clock"/>. The nodes start
/// with the first step. Thread-safe.
/// </summary>
public sealed class SteppedCluster : IAsyncDisposable
{
    private const double SecondsForEvents = 0.5;

    private readonly BlockingCollection<Func<SimulatedCluster, Task>> _steps = [];
    private readonly Lazy<Task> _world;
    private bool _hasWatches;

    /// <param name="nodes">The number of nodes.</param>
    /// <param name="shards">The number of shards.</param>
    /// <param name="clock">The clock of the clients; null for a new one that skips pauses.</param>
    /// <param name="change">Changes the flags of each node.</param>
    public SteppedCluster(int nodes, int shards, ManualClock? clock, Func<NodeOptions, NodeOptions>? change = null)
    {
        Clock = clock ?? new ManualClock(Pauses.Skipped);
        Addresses = [.. Enumerable.Repeat(Loopback.Closed, nodes)];
        _world = new(() => Task.Factory.StartNew(
            () => new SimulatedWorld(seed: 1).Run(() => TakeStepsAsync(shards, change)),
            CancellationToken.None, TaskCreationOptions.LongRunning, TaskScheduler.Default));
    }

    /// <summary>The clock of the clients.</summary>
    public ManualClock Clock { get; }

    /// <summary>For each node, the real address that answers name in place of its simulated one.</summary>
    public HostPort[] Addresses { get; }

    /// <summary>Runs a step in the simulated world. A task that it leaves behind continues during later steps.</summary>
    public async Task<T> RunAsync<T>(Func<SimulatedCluster, Task<T>> step)
    {
        var ended = Enqueue(step);
        await Task.WhenAny(ended, _world.Value);
        return ResultOf(ended);
    }

    /// <inheritdoc cref="RunAsync{T}"/>
    public Task RunAsync(Func<SimulatedCluster, Task> step) => RunAsync(async cluster =>
    {
        await step(cluster);
        return true;
    });

    /// <summary>Runs a step in the simulated world, and blocks until it has ended. It needs no thread of the pool.</summary>
    public T Run<T>(Func<SimulatedCluster, Task<T>> step)
    {
        var ended = Enqueue(step);
        Task.WaitAny(ended, _world.Value);
        return ResultOf(ended);
    }

    /// <summary>Sends a request to a node. Call it in a step.</summary>
    /// <exception cref="HttpRequestException">The node does not run.</exception>
    public async Task<HttpAnswer> ExchangeAsync(SimulatedCluster cluster, int node, Seen seen)
    {
        using var http = cluster.HttpTo(node);
        using var request = RequestOf(seen, cluster[node].Http);
        var response = await http.SendAsync(request, HttpCompletionOption.ResponseHeadersRead);
        var answer = new HttpAnswer((int)response.StatusCode, []);
        foreach (var (name, value) in response.Headers.NonValidated.Concat(response.Content.Headers.NonValidated))
        {
            answer.Headers[name] = WithRealAddresses(cluster, value.ToString());
        }

        var type = response.Content.Headers.ContentType?.MediaType;
        if (type is "text/event-stream")
        {
            _hasWatches = true;
            var events = new Pipe(new PipeOptions(pauseWriterThreshold: 0, useSynchronizationContext: false));
            _ = CopyAsync(response, events.Writer.AsStream());
            return answer with { Events = events.Reader };
        }

        using var body = new MemoryStream();
        await CopyAsync(response, body);
        return type is "application/json" or "application/problem+json"
            ? answer with { Body = Encoding.UTF8.GetBytes(WithRealAddresses(cluster, Encoding.UTF8.GetString(body.ToArray()))) }
            : answer with { Body = body.ToArray() };
    }

    /// <summary>Ends the nodes, and throws what has crashed one. It may be called again.</summary>
    public async ValueTask DisposeAsync()
    {
        _steps.CompleteAdding();
        if (_world.IsValueCreated)
        {
            await _world.Value;
        }
    }

    private static HttpRequestMessage RequestOf(Seen seen, HostPort node)
    {
        var asItIs = new UriCreationOptions { DangerousDisablePathAndQueryCanonicalization = true };
        var request = new HttpRequestMessage(new HttpMethod(seen.Method), new Uri($"http://{node}{seen.Target}", asItIs))
        {
            Content = new ByteArrayContent(seen.Body),
        };
        foreach (var (name, value) in seen.Headers.Where(static header => header.Key is not ("Host" or "Content-Length")))
        {
            if (!request.Headers.TryAddWithoutValidation(name, value.ToString()))
            {
                request.Content.Headers.TryAddWithoutValidation(name, value.ToString());
            }
        }

        return request;
    }

    /// <summary>Copies the body of an answer, and closes both sides.</summary>
    private static async Task CopyAsync(HttpResponseMessage response, Stream to)
    {
        using (response)
        await using (to)
        {
            await response.Content.CopyToAsync(to);
        }
    }

    private Task<T> Enqueue<T>(Func<SimulatedCluster, Task<T>> step)
    {
        var ended = new TaskCompletionSource<T>(TaskCreationOptions.RunContinuationsAsynchronously);
        _steps.Add(async cluster =>
        {
            try
            {
                ended.SetResult(await step(cluster));
            }
            catch (Exception e)
            {
                ended.SetException(e);
            }
        });
        return ended.Task;
    }

    private T ResultOf<T>(Task<T> step) => step.IsCompleted
        ? step.GetAwaiter().GetResult()
        : throw new InvalidOperationException("The simulated world has failed.", _world.Value.Exception);

    private string WithRealAddresses(SimulatedCluster cluster, string text)
    {
        for (var node = 0; node < Addresses.Length; node++)
        {
            text = text.Replace($"{cluster[node].Http}", $"{Addresses[node]}", StringComparison.Ordinal)
                .Replace($"{cluster[node].Rpc}", $"{Loopback.Closed}", StringComparison.Ordinal);
        }

        return text;
    }

    private async Task TakeStepsAsync(int shards, Func<NodeOptions, NodeOptions>? change)
    {
        var followed = Clock.Elapsed;
        var cluster = await SimulatedCluster.StartAsync(Addresses.Length, shards, Math.Min(3, Addresses.Length), options =>
        {
            var world = SimulatedWorld.Current;
            world.Find(options.NodeId.Value)!.ClockOffset = Clock.GetUtcNow() - world.Began;
            options = options with { SpreadsLeaders = false };
            return change?.Invoke(options) ?? options;
        });
        var firstOffset = cluster[0].Host.ClockOffset; // A test may set the clocks of the nodes later.
        foreach (var step in _steps.GetConsumingEnumerable())
        {
            var passed = Clock.Elapsed - followed;
            followed += passed;

            // A clock with the real date also moves by itself.
            var behind = Clock.GetUtcNow() - (cluster.World.Began + cluster.World.Now + firstOffset);
            await Claim.PassAsync(Math.Max(passed.TotalSeconds, behind.TotalSeconds));
            await step(cluster);
            await Claim.PassAsync(_hasWatches ? SecondsForEvents : 0);
        }
    }
}
