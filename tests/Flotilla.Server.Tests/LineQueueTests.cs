using System.Text;

namespace Flotilla.Server.Tests;

public sealed class LineQueueTests
{
    private static readonly TimeSpan Timeout = TimeSpan.FromSeconds(30);

    [Fact]
    public void Nobody_waits_for_a_reader_who_does_not_read_and_the_newest_lines_are_kept()
    {
        using var pipe = new HeldPipe();
        using (var queue = new LineQueue(pipe))
        {
            queue.WriteLine("first");
            Assert.True(pipe.IsWritten.Wait(Timeout, TestContext.Current.CancellationToken));

            // Three times what may wait; a writer that waited would never come to the end.
            var line = new string('x', 1000);
            for (var i = 0; i < 3 * LineQueue.MaxChars / line.Length; i++)
            {
                queue.WriteLine(line);
            }

            queue.WriteLine("last words");
            Assert.Matches("^nobody reads it, and 2[0-9]{3} lines are lost", queue.Problem);
            pipe.Release();
        }

        var lines = pipe.Text.Split('\n');
        Assert.Equal("first", lines[0]);
        Assert.Matches("^[0-9TZ:.-]+ warn 3010 2[0-9]{3} lines are missing here", lines[1]);
        Assert.Equal("last words", lines[^2]);
        Assert.InRange(pipe.Text.Length, LineQueue.MaxChars / 2, LineQueue.MaxChars + 200);
    }

    [Fact]
    public void The_end_does_not_wait_for_ever()
    {
        using var pipe = new HeldPipe();
        var queue = new LineQueue(pipe);
        queue.WriteLine("unread");
        queue.Dispose();
        Assert.True(queue.IsStuck);
        pipe.Release();
    }

    [Fact]
    public void A_reader_who_is_gone_ends_nothing()
    {
        var queue = new LineQueue(new MemoryStream([], writable: false));
        queue.WriteLine("to nobody");
        queue.WriteLine("again");
        queue.Dispose();
        Assert.False(queue.IsStuck);
        Assert.NotNull(queue.Problem);
    }

    /// <summary>A pipe that takes nothing until it is released.</summary>
    private sealed class HeldPipe : MemoryStream
    {
        private readonly ManualResetEventSlim _released = new();

        public ManualResetEventSlim IsWritten { get; } = new();

        public string Text => Encoding.UTF8.GetString(ToArray());

        public void Release() => _released.Set();

        public override void Write(ReadOnlySpan<byte> buffer)
        {
            IsWritten.Set();
            _released.Wait(Timeout);
            base.Write(buffer);
        }
    }
}
