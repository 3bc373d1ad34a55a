using System.Text;
using Microsoft.Extensions.Logging;

namespace Flotilla.Server.Tests;

/// <summary>Words of other processes in logs and on terminals.</summary>
public sealed class ForeignTextTests
{
    private const string Foreign = "n\u001b[2J\u009b2J2\n2026-01-01T00:00:00.000Z fatal 2002 Node n1 can't go on";

    [Fact]
    public void No_word_of_another_process_drives_a_terminal_or_passes_for_a_line_of_the_log()
    {
        using var output = new StringWriter { NewLine = "\n" };
        using var loggers = new TextLoggerFactory(output);
        var log = loggers.CreateLogger("Flotilla.Node");
        log.Log(LogLevel.Warning, default, Foreign, new IOException(Foreign), static (text, _) => text);
        var lines = output.ToString().TrimEnd('\n').Split('\n');
        const string escaped = @" warn 0 n\u001b[2J\u009b2J2\n2026-01-01T00:00:00.000Z fatal 2002 Node n1 can't go on";
        Assert.EndsWith(escaped, lines[0], StringComparison.Ordinal);
        Assert.All(lines[1..], static line => Assert.StartsWith("   ", line, StringComparison.Ordinal));
        Assert.DoesNotContain(output.ToString(), static c => char.IsControl(c) && c != '\n');
    }

    [Fact]
    public void Commentary_keeps_its_lines_and_nothing_else_that_a_terminal_obeys()
    {
        using var output = new MemoryStream();
        using (var queue = new LineQueue(output))
        {
            queue.WriteLine("unavailable: \u001b]0;title\u0007\r\n  next");
            queue.Write("\r\u001b[K50%");
        }

        Assert.Equal("unavailable: \\u001b]0;title\\u0007\\r\n  next\n\r\u001b[K50%", Encoding.UTF8.GetString(output.ToArray()));
    }
}
