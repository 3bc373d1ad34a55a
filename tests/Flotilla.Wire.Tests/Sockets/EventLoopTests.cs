using System.Diagnostics;
using System.Net;
using System.Net.Sockets;
using Flotilla.Machines.Real;
using Flotilla.Machines.Sockets;

namespace Flotilla.Wire.Tests.Sockets;

public sealed class DefaultLoopTests() : EventLoopTests(null);

public sealed class PortableLoopTests() : EventLoopTests("portable");

public abstract class EventLoopTests(string? poller) : IAsyncDisposable
{
    private static readonly TimeSpan Timeout = TimeSpan.FromSeconds(60);
    private static readonly TimeSpan SlowClient = TimeSpan.FromMilliseconds(6);

    private readonly List<IDisposable> _open = [];

    public async ValueTask DisposeAsync()
    {
        await Task.Yield(); // A test may end on the loop's thread, and the next one must not begin there.
        _open.ForEach(static one => one.Dispose());
        Loop.Dispose();
        GC.SuppressFinalize(this);
    }

    private EventLoop Loop { get; } = PollingLoop.Start(1, poller)[0];

    private static CancellationToken Cancel => TestContext.Current.CancellationToken;

    [Fact, Slow]
    public async Task Every_byte_arrives_and_then_the_end_whatever_the_sizes_of_writes_and_reads()
    {
        var pairs = Enumerable.Range(0, 8).Select(seed => (Ends: Connect(isUrgent: seed % 2 == 0), Seed: seed)).ToArray();
        var echoes = pairs.Select(one => Task.Run(async () =>
        {
            var ((server, client), random) = (one.Ends, new Random(one.Seed));
            var sent = new byte[one.Seed == 0 ? 16 << 20 : 200_000];
            random.NextBytes(sent);
            await using var replies = new NetworkStream(client); // After the shutdown below, the socket counts as not connected.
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
            await replies.CopyToAsync(echoed, Cancel);
            await Task.WhenAll(sending, echoing);
            return sent.AsSpan().SequenceEqual(echoed.ToArray());
        }));
        Assert.All(await Task.WhenAll(echoes).WaitAsync(Timeout, Cancel), Assert.True);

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
                while (EventLoop.Current is null)
                {
                    _ = client.Send([1]);
                    _ = await server.ReadAsync(new byte[1], Cancel);
                }

                steps.Add($"put off: {EventLoop.TryPutOff(wake)} {EventLoop.TryPutOff(wake)}");
                steps.Add($"{await result.Result} on the loop: {EventLoop.Current == Loop}");
            },
            Cancel);
        Assert.False(EventLoop.TryPutOff(wake));
        await woken.Task.WaitAsync(Timeout, Cancel);
        result.Set(7);
        await serving.WaitAsync(Timeout, Cancel);
        Assert.Equal(["put off: True True", "woken", "7 on the loop: True"], steps);
    }

    [Fact]
    public async Task A_socket_that_moves_between_loops_misses_neither_bytes_nor_their_end()
    {
        using var other = PollingLoop.Start(1, poller)[0];
        var (server, client) = Connect();
        var sent = new byte[2000];
        new Random(1).NextBytes(sent);
        var reading = Task.Run(ReadAllAsync, Cancel);
        foreach (var part in sent.Chunk(3))
        {
            _ = await client.SendAsync(part, Cancel);
        }

        client.Shutdown(SocketShutdown.Send);
        Assert.Equal(sent, await reading.WaitAsync(Timeout, Cancel));

        // Bytes arrive before, during and after the moves.
        async Task<byte[]> ReadAllAsync()
        {
            var (received, buffer) = (new List<byte>(), new byte[5]);
            for (int count; (count = await server.ReadAsync(buffer, Cancel)) > 0;)
            {
                received.AddRange(buffer[..count]);
                server.MoveTo(server.Loop == Loop ? other : Loop);
            }

            return [.. received];
        }
    }

    [Fact]
    public async Task An_abort_ends_a_read_and_a_write_that_wait()
    {
        var (server, _) = Connect();
        Task[] waiting = [server.ReadAsync(new byte[1], Cancel).AsTask(), server.WriteAsync(new byte[64 << 20], Cancel).AsTask()];
        server.Abort();
        foreach (var task in waiting)
        {
            await Assert.ThrowsAsync<IOException>(() => task.WaitAsync(Timeout, Cancel));
        }
    }

    [Fact]
    public async Task A_pass_reads_then_steps_then_sends_then_answers_and_waits_for_the_disk_last()
    {
        var (steps, done, answer) = (new List<string>(), NewSignal(), new Completion<int>());
        Loop.Post(() =>
        {
            steps.Add("read");
            _ = AnswerAsync();
            Loop.Work = new Work(() =>
            {
                Loop.Work = null;
                Assert.True(Loop.TryAfterPass(() =>
                {
                    steps.Add($"disk, on a loop: {EventLoop.Current is not null}");
                    done.SetResult();
                }));
                answer.Set(1);
                Assert.True(EventLoop.TryPutOff(() => steps.Add("send")));
                steps.Add("step");
            });
        });
        await done.Task.WaitAsync(Timeout, Cancel);
        Assert.Equal(["read", "step", "send", "answer 1", "disk, on a loop: False"], steps);

        async Task AnswerAsync() => steps.Add($"answer {await answer.Result}");
    }

    [Fact]
    public async Task A_loop_goes_on_while_its_disk_hangs_and_never_runs_on_two_threads()
    {
        var (running, most, steps) = (0, 0, 0);
        Loop.Post(() => Loop.Work = new Work(() =>
        {
            most = Math.Max(most, Interlocked.Increment(ref running));
            Thread.SpinWait(200);
            Interlocked.Increment(ref steps);
            Interlocked.Decrement(ref running);
        }));
        var (server, client) = Connect();
        for (var round = 0; round < 20; round++)
        {
            // The disk answers only after the loop has served a socket, or at about the time of the rescue.
            var (hangs, answers, returned) = (NewSignal(), NewSignal(), NewSignal());
            var timeout = round % 2 == 0 ? Timeout : TimeSpan.FromMilliseconds(round + 5);
            Assert.True(Loop.TryAfterPass(() =>
            {
                hangs.SetResult();
                _ = answers.Task.Wait(timeout, Cancel);
                returned.SetResult();
            }));
            await hangs.Task.WaitAsync(Timeout, Cancel);
            _ = client.Send([1]);
            Assert.Equal(1, await server.ReadAsync(new byte[1], Cancel).AsTask().WaitAsync(Timeout, Cancel));
            Assert.False(round % 2 == 0 && returned.Task.IsCompleted);
            answers.SetResult();
            await returned.Task.WaitAsync(Timeout, Cancel);
        }

        await Task.Yield(); // A read may have ended on the loop, which this test must not block.
        var before = Volatile.Read(ref steps);
        Assert.True(SpinWait.SpinUntil(() => Volatile.Read(ref steps) > before + 1000, Timeout));
        Assert.Equal(1, most);
    }

    [Fact]
    public async Task A_crowd_of_slow_clients_delays_neither_the_step_nor_another_node()
    {
        var crowd = Enumerable.Range(0, 100).Select(static _ => new Completion<int>()).ToArray();
        var (node, other) = Connect(isUrgent: true);
        var (served, servedAtStep, servedAtFrame, done) = (0, -1, -1, NewSignal());
        Loop.Post(() =>
        {
            _ = Task.WhenAll([HearAsync(), .. crowd.Select(ServeAsync)]).ContinueWith(_ => done.SetResult(), TaskScheduler.Default);
            Array.ForEach(crowd, static one => one.Set(0));
            Loop.Work = new Work(() => (servedAtStep, Loop.Work) = (served, null));
            _ = other.Send([1]);
        });
        await done.Task.WaitAsync(Timeout, Cancel);

        // Each client takes longer than clients may in one part of a pass.
        Assert.Equal((100, 1), (served, servedAtStep));
        Assert.InRange(servedAtFrame, 0, 50);

        async Task ServeAsync(Completion<int> client)
        {
            _ = await client.Result;
            for (var began = Stopwatch.GetTimestamp(); Stopwatch.GetElapsedTime(began) < SlowClient;)
            {
                Thread.SpinWait(100);
            }

            served++;
        }

        async Task HearAsync()
        {
            _ = await node.ReadAsync(new byte[1], Cancel);
            servedAtFrame = served;
        }
    }

    [Fact]
    public async Task A_client_that_sends_little_goes_before_one_that_sends_pipelines()
    {
        var heavy = await AfterReadOfAsync(1000);
        var light = await AfterReadOfAsync(20);
        var served = new List<LoopSocket>();
        var reading = Task.WhenAll(ServeAsync(heavy), ServeAsync(light));
        Loop.Post(() =>
        {
            heavy.EndReading();
            light.EndReading();
        });
        await reading.WaitAsync(Timeout, Cancel);
        Assert.Equal([light, heavy], served);

        async Task<LoopSocket> AfterReadOfAsync(int bytes)
        {
            var (server, client) = Connect();
            _ = client.Send(new byte[bytes]);
            Assert.Equal(bytes, await server.ReadAsync(new byte[2000], Cancel));
            return server;
        }

        async Task ServeAsync(LoopSocket socket)
        {
            _ = await socket.ReadAsync(new byte[1], Cancel);
            served.Add(socket);
        }
    }

    [Fact]
    public async Task What_comes_after_the_end_of_a_loop_runs_on_the_thread_pool()
    {
        var done = NewSignal();
        Loop.Dispose();
        Assert.False(Loop.TryAfterPass(static () => { }));
        Loop.Post(done.SetResult);
        await done.Task.WaitAsync(Timeout, Cancel);
    }

    private static TaskCompletionSource NewSignal() => new(TaskCreationOptions.RunContinuationsAsynchronously);

    private (LoopSocket Server, Socket Client) Connect(bool isUrgent = false)
    {
        using var listener = new TcpListener(IPAddress.Loopback, 0);
        listener.Start();
        var client = new Socket(SocketType.Stream, ProtocolType.Tcp) { NoDelay = true };
        client.Connect(listener.LocalEndpoint);
        var server = Loop.Add(KernelSocket.Of(listener.AcceptSocket()), isUrgent);
        _open.AddRange([server, client]);
        return (server, client);
    }

    /// <summary>Work that always has input.</summary>
    private sealed class Work(Action step) : ILoopWork
    {
        public void Step() => step();

        public int WaitMs() => 0;
    }
}
