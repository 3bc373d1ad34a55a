using System.Net;
using System.Net.Sockets;
using Flotilla.Wire.Sockets;

namespace Flotilla.Wire.Tests.Sockets;

public sealed class SocketLoopTests : IAsyncDisposable
{
    private static readonly TimeSpan Patience = TimeSpan.FromSeconds(60);

    private readonly SocketLoop _loop = new("test");
    private readonly List<IDisposable> _open = [];

    public async ValueTask DisposeAsync()
    {
        await Task.Yield(); // A test may end on the loop's thread, and the next one must not begin there.
        _open.ForEach(static one => one.Dispose());
        _loop.Dispose();
    }

    private static CancellationToken Cancel => TestContext.Current.CancellationToken;

    [Fact]
    public async Task Every_byte_arrives_and_then_the_end_whatever_the_sizes_of_writes_and_reads()
    {
        var echoes = Enumerable.Range(0, 8).Select(seed => (Ends: Connect(), Seed: seed)).ToArray().Select(one => Task.Run(async () =>
        {
            var ((server, client), random) = (one.Ends, new Random(one.Seed));
            var sent = new byte[one.Seed == 0 ? 16 << 20 : 200_000];
            random.NextBytes(sent);
            var sending = Task.Run(async () =>
            {
                for (var at = 0; at < sent.Length;)
                {
                    var length = Math.Min(sent.Length - at, 1 << random.Next(one.Seed == 0 ? 22 : 10));
                    at += await client.SendAsync(sent.AsMemory(at, length), Cancel);
                }

                client.Shutdown(SocketShutdown.Send);
            });
            var echoing = EchoAsync(server, new byte[one.Seed == 0 ? 1 << 20 : 1 << one.Seed]);
            using var echoed = new MemoryStream();
            await new NetworkStream(client).CopyToAsync(echoed, Cancel);
            await Task.WhenAll(sending, echoing);
            return sent.AsSpan().SequenceEqual(echoed.ToArray());
        }));
        Assert.All(await Task.WhenAll(echoes).WaitAsync(Patience, Cancel), Assert.True);

        static async Task EchoAsync(LoopSocket socket, byte[] buffer)
        {
            for (int count; (count = await socket.ReadAsync(buffer, Cancel)) > 0;)
            {
                await socket.WriteAsync(buffer.AsMemory(0, count), Cancel);
            }

            await socket.DisposeAsync();
        }
    }

    [Fact]
    public async Task A_task_continues_on_its_loop_and_wakes_are_put_off_to_the_end_of_the_pass()
    {
        var (server, client) = Connect();
        var result = new Completion<int>();
        var woken = new TaskCompletionSource(TaskCreationOptions.RunContinuationsAsynchronously);
        var steps = new List<string>();
        Action wake = () =>
        {
            steps.Add("woken");
            woken.SetResult();
        };
        var serving = Task.Run(
            async () =>
            {
                // The loop may end a read before this thread has begun to await it.
                while (SocketLoop.Current is null)
                {
                    _ = client.Send([1]);
                    _ = await server.ReadAsync(new byte[1], Cancel);
                }

                steps.Add($"put off: {SocketLoop.TryPutOff(wake)} {SocketLoop.TryPutOff(wake)}");
                steps.Add($"{await result.Result} on the loop: {SocketLoop.Current == _loop}");
            },
            Cancel);
        Assert.False(SocketLoop.TryPutOff(wake));
        await woken.Task.WaitAsync(Patience, Cancel);
        result.Set(7);
        await serving.WaitAsync(Patience, Cancel);
        Assert.Equal(["put off: True True", "woken", "7 on the loop: True"], steps);
    }

    [Fact]
    public async Task An_abort_ends_a_read_and_a_write_that_wait()
    {
        var (server, _) = Connect();
        Task[] waiting = [server.ReadAsync(new byte[1], Cancel).AsTask(), server.WriteAsync(new byte[64 << 20], Cancel).AsTask()];
        server.Abort();
        foreach (var task in waiting)
        {
            await Assert.ThrowsAsync<IOException>(() => task.WaitAsync(Patience, Cancel));
        }
    }

    private (LoopSocket Server, Socket Client) Connect()
    {
        using var listener = new TcpListener(IPAddress.Loopback, 0);
        listener.Start();
        var client = new Socket(SocketType.Stream, ProtocolType.Tcp) { NoDelay = true };
        client.Connect(listener.LocalEndpoint);
        var server = _loop.Add(listener.AcceptSocket());
        _open.AddRange([server, client]);
        return (server, client);
    }
}
