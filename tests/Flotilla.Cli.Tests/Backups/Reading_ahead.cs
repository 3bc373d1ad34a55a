using Flotilla.Backup.Stores;

namespace Flotilla.Cli.Tests.Backups;

/// <summary>Several chunks of an object are requested at once.</summary>
public sealed class Reading_ahead
{
    private static CancellationToken Token => TestContext.Current.CancellationToken;

    [Fact]
    public async Task Chunks_that_arrive_in_any_order_are_read_in_theirs()
    {
        using var file = new SlowFile();
        await using var stream = new RangeStream(file, 5, file.Bytes) { ReadsAhead = true };
        using var copy = new MemoryStream();
        var copying = stream.CopyToAsync(copy, Token);
        Assert.Equal(file.MaxReads, file.Waiting.Count);
        while (file.Waiting.TryPop(out var newest))
        {
            newest.SetResult();
        }

        await copying;
        Assert.True(copy.ToArray().AsSpan().SequenceEqual(file.Content.AsSpan(5)));
    }

    [Fact]
    public async Task A_reader_that_stops_early_cancels_the_requests()
    {
        using var file = new SlowFile();
        var stream = new RangeStream(file, 0, file.Bytes) { ReadsAhead = true };
        var reading = stream.CopyToAsync(Stream.Null, Token);
        await stream.DisposeAsync();
        await Assert.ThrowsAnyAsync<OperationCanceledException>(() => reading);
    }

    /// <summary>A file whose first reads wait until the test ends them.</summary>
    private sealed class SlowFile : IStoredFile
    {
        private int _reads;

        public SlowFile() => new Random(1).NextBytes(Content);

        public byte[] Content { get; } = new byte[21 << 20];

        public Stack<TaskCompletionSource> Waiting { get; } = [];

        public long Bytes => Content.Length;

        public int MaxReads => 3;

        public async Task ReadAsync(long offset, Memory<byte> into, CancellationToken stop)
        {
            if (_reads++ < MaxReads)
            {
                Waiting.Push(new TaskCompletionSource());
                await Waiting.Peek().Task.WaitAsync(stop);
            }

            Content.AsMemory((int)offset, into.Length).CopyTo(into);
        }

        public void Dispose()
        {
        }
    }
}
