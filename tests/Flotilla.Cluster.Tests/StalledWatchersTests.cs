using System.Net.Sockets;
using System.Text;
using Flotilla.Cluster.Tests.Harness;

namespace Flotilla.Cluster.Tests;

/// <summary>As many watchers as a small node accepts stop reading. Only real sockets and a real heap show what they hold.</summary>
[Slow]
public sealed class StalledWatchersTests
{
    /// <summary>An event with this value takes a little more than half of a buffer.</summary>
    private const int ValueBytes = 1500;

    private static CancellationToken Stop => TestContext.Current.CancellationToken;

    [Fact]
    public async Task They_do_not_fill_the_working_memory()
    {
        await using var cluster = new TestCluster(1, "--memory", "256MiB");
        await cluster.StartAsync();
        var node = cluster.Nodes[0];
        using var client = new HttpClient { BaseAddress = new Uri($"http://{node.Http}") };
        List<Socket> watchers = [];
        try
        {
            do
            {
                watchers.Add(new Socket(SocketType.Stream, ProtocolType.Tcp) { ReceiveBufferSize = 4096 });
                await watchers[^1].ConnectAsync(node.Http.Host, node.Http.Port, Stop);
            }
            while (await TryWatchAsync(watchers[^1]));

            Assert.InRange(watchers.Count, 256, 2000);
            for (var write = 0; write < 100; write++)
            {
                using var body = new ByteArrayContent(new byte[ValueBytes]);
                body.Headers.ContentType = new("application/octet-stream");
                using var answer = await client.PutAsync("/kv/k", body, Stop);
                Assert.True(answer.IsSuccessStatusCode, await answer.Content.ReadAsStringAsync(Stop));
            }

            Assert.DoesNotContain("of its working memory", node.Said, StringComparison.Ordinal);
        }
        finally
        {
            watchers.ForEach(static watcher => watcher.Dispose());
        }
    }

    private static async Task<bool> TryWatchAsync(Socket socket)
    {
        const string accepted = "HTTP/1.1 200";
        await using var stream = new NetworkStream(socket, ownsSocket: false);
        await stream.WriteAsync("GET /watch HTTP/1.1\r\nHost: 127.0.0.1\r\n\r\n"u8.ToArray(), Stop);
        var status = new byte[accepted.Length];
        await stream.ReadExactlyAsync(status, Stop);
        return Encoding.ASCII.GetString(status) == accepted;
    }
}
