using System.Diagnostics;
using System.Globalization;
using System.Text;

namespace Flotilla.Compare;

/// <summary>The operation that clients repeat.</summary>
internal enum Operation
{
    /// <summary>Puts each key once.</summary>
    Fill,

    /// <summary>Puts a random key.</summary>
    Put,

    /// <summary>Gets a random key.</summary>
    Get,

    /// <summary>Sends 16 puts of random keys together. Only for Redis's protocol.</summary>
    Put16,

    /// <summary>The same with gets.</summary>
    Get16,

    /// <summary>Puts many new records at once.</summary>
    Load,
}

/// <summary>Clients that each send the next request when the last one is answered. Keys have 16 bytes, values 100 bytes.</summary>
internal sealed class ClosedLoop(IReadOnlyList<IConnection> connections)
{
    private const int LoadedAtOnce = 100;
    private const int Pipelined = 16;
    private const int Keys = 10_000;
    private static readonly byte[] Value = Encoding.ASCII.GetBytes(new string('v', 100));
    private static readonly byte[][] Known = [.. Enumerable.Range(0, Keys).Select(static i => Key(i))];

    // Starts at another key in each process, so that loaded records are new even if an earlier process has used the same servers.
    private static long _loaded = Environment.ProcessId * 10_000_000L;
    private int _filled;

    /// <summary>How many records one request of an operation is about.</summary>
    public static int RecordsOf(Operation operation) => operation switch
    {
        Operation.Load => LoadedAtOnce,
        Operation.Put16 or Operation.Get16 => Pipelined,
        _ => 1,
    };

    /// <summary>Puts every key that the measurements use, so that gets find a record.</summary>
    public Task FillAsync() => RunAsync(Operation.Fill, () => _filled >= Keys);

    public Task<Result> RunAsync(Operation operation, TimeSpan time)
    {
        var end = Stopwatch.GetTimestamp() + (long)(time.TotalSeconds * Stopwatch.Frequency);
        return RunAsync(operation, () => Stopwatch.GetTimestamp() >= end);
    }

    private async Task<Result> RunAsync(Operation operation, Func<bool> isOver)
    {
        var all = new Result();
        var began = Stopwatch.GetTimestamp();
        var clients = connections.Select((connection, i) => Task.Run(() => ClientAsync(connection, new Random(i), operation, isOver)));
        foreach (var result in await Task.WhenAll(clients))
        {
            all.Milliseconds.AddRange(result.Milliseconds);
            all.Errors += result.Errors;
        }

        all.Seconds = Stopwatch.GetElapsedTime(began).TotalSeconds;
        all.Milliseconds.Sort();
        return all;
    }

    private async Task<Result> ClientAsync(IConnection connection, Random random, Operation operation, Func<bool> isOver)
    {
        var result = new Result();
        while (!isOver())
        {
            var began = Stopwatch.GetTimestamp();
            var good = await (operation switch
            {
                Operation.Fill => connection.PutAsync(Key(Interlocked.Increment(ref _filled) - 1), Value),
                Operation.Put => connection.PutAsync(Known[random.Next(Keys)], Value),
                Operation.Get => connection.GetAsync(Known[random.Next(Keys)]),
                Operation.Put16 => connection.LoadAsync(random.GetItems(Known, Pipelined), Value),
                Operation.Get16 => ((RedisConnection)connection).GetAsync(random.GetItems(Known, Pipelined)),
                _ => LoadAsync(connection),
            });
            if (good)
            {
                result.Milliseconds.Add(Stopwatch.GetElapsedTime(began).TotalMilliseconds);
            }
            else
            {
                result.Errors++;
            }
        }

        return result;
    }

    private static Task<bool> LoadAsync(IConnection connection)
    {
        var first = Interlocked.Add(ref _loaded, LoadedAtOnce) - LoadedAtOnce;
        return connection.LoadAsync([.. Enumerable.Range(0, LoadedAtOnce).Select(i => Key(first + i))], Value);
    }

    private static byte[] Key(long number) => Encoding.ASCII.GetBytes(string.Create(CultureInfo.InvariantCulture, $"key-{number:D12}"));

    internal sealed class Result
    {
        /// <summary>The duration of each successful request, sorted at the end.</summary>
        public List<double> Milliseconds { get; } = [];

        public long Errors { get; set; }

        public double Seconds { get; set; }

        public double At(double quantile) => Milliseconds.Count == 0 ? 0 : Milliseconds[(int)(quantile * (Milliseconds.Count - 1))];
    }
}
