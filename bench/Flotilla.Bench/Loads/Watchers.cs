using System.Diagnostics;
using System.Text;
using Flotilla.Bench.Servers;
using Flotilla.Wire.Rpc;
using Google.Protobuf;

namespace Flotilla.Bench.Loads;

/// <summary>
/// Watches at one server of Flotilla or etcd. Each has a connection of its own, as the processes of a fleet have. A watched value contains
/// the timestamp of its write, so that the watchers can measure the time until it is delivered.
/// </summary>
internal sealed class Watchers : IAsyncDisposable
{
    private const string TimestampMark = "written-at-";
    private const int OpenedAtOnce = 64;

    private readonly CancellationTokenSource _stop = new();
    private readonly List<Task> _reading = [];
    private volatile Tally _deliveries = new();

    /// <summary>The events that have been delivered since <see cref="BeginCounting"/>, and their latencies.</summary>
    public Tally Deliveries => _deliveries;

    /// <summary>Opens a watch for each prefix, and waits until the server has confirmed all.</summary>
    public static async Task<Watchers> OpenAsync(Cluster cluster, Server server, IEnumerable<string> prefixes)
    {
        var watchers = new Watchers();
        foreach (var group in prefixes.Chunk(OpenedAtOnce))
        {
            await Task.WhenAll(group.Select(prefix => watchers.OpenOneAsync(cluster, server, prefix)));
        }

        return watchers;
    }

    /// <summary>A value for a write that begins now.</summary>
    public static byte[] ValueNow(int bytes) => Encoding.ASCII.GetBytes($"{TimestampMark}{Stopwatch.GetTimestamp()}.".PadRight(bytes, 'v'));

    public void BeginCounting() => _deliveries = new Tally();

    /// <summary>Throws if a watch has ended.</summary>
    public async Task CheckAliveAsync()
    {
        if (_reading.Find(static reading => reading.IsCompleted) is { } ended)
        {
            await ended;
            throw new IOException("a watch has ended");
        }
    }

    public async ValueTask DisposeAsync()
    {
        await _stop.CancelAsync();
        await Task.WhenAll(_reading).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        _stop.Dispose();
    }

    private async Task OpenOneAsync(Cluster cluster, Server server, string prefix)
    {
        var confirmed = new TaskCompletionSource();
        var reading = cluster is NodeCluster nodes
            ? ReadFlotillaAsync(nodes, server, prefix, confirmed)
            : ReadEtcdAsync(server, prefix, confirmed);
        _reading.Add(reading);
        await await Task.WhenAny(confirmed.Task, reading);
    }

    private async Task ReadFlotillaAsync(NodeCluster nodes, Server server, string prefix, TaskCompletionSource confirmed)
    {
        using var lines = new StreamReader(await nodes.OpenStreamAsync(server, $"/watch?prefix={prefix}"));
        confirmed.SetResult();
        while (await lines.ReadLineAsync(_stop.Token) is { } line)
        {
            if (line.StartsWith("data: ", StringComparison.Ordinal))
            {
                CountIfWritten(line);
            }
        }
    }

    private async Task ReadEtcdAsync(Server server, string prefix, TaskCompletionSource confirmed)
    {
        // etcd watches a range of keys. That of a prefix ends where the prefix's last character is one higher.
        var rangeEnd = prefix[..^1] + (char)(prefix[^1] + 1);
        var create = new Etcd.WatchCreateRequest { Key = ByteString.CopyFromUtf8(prefix), RangeEnd = ByteString.CopyFromUtf8(rangeEnd) };
        using var channel = new RpcChannel(server.Rpc);
        var responses = channel.ServerStreamingAsync(
            "/etcdserverpb.Watch/Watch", new Etcd.WatchRequest { CreateRequest = create }, Etcd.WatchResponse.Parser, null, _stop.Token);
        await foreach (var response in responses)
        {
            confirmed.TrySetResult();
            foreach (var change in response.Events)
            {
                CountIfWritten(change.Kv.Value.ToStringUtf8());
            }
        }
    }

    private void CountIfWritten(string text)
    {
        var mark = text.IndexOf(TimestampMark, StringComparison.Ordinal);
        if (mark >= 0)
        {
            var digits = text.AsSpan(mark + TimestampMark.Length);
            _deliveries.Add(sent: long.Parse(digits[..digits.IndexOf('.')]), succeeded: 1);
        }
    }
}
