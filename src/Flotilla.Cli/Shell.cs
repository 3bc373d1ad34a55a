using System.Text;
using Flotilla.Backup.Stores;
using Flotilla.Cli.Flags;
using Flotilla.Cli.Output;
using Flotilla.Node;

namespace Flotilla.Cli;

/// <summary>
/// The surroundings of a command: streams, environment, signals. <c>Program</c> creates the real ones, and tests create others.
/// </summary>
internal sealed class Shell
{
    private static readonly UTF8Encoding Utf8 = new(encoderShouldEmitUTF8Identifier: false);
    private TextWriter? _out;

    /// <summary>Runs nodes and routers.</summary>
    public required INodeRunner Runner { get; init; }

    /// <summary>Standard input.</summary>
    public required Func<Stream> StdIn { get; init; }

    /// <summary>Standard output, for results only.</summary>
    public required Stream StdOut { get; init; }

    /// <summary>Opens standard output so that a write fails if nobody reads it any more. Null if <see cref="StdOut"/> does so.</summary>
    public Func<Stream>? StrictOut { get; init; }

    /// <summary>Standard error, for messages.</summary>
    public required TextWriter Err { get; init; }

    /// <summary>The settings in environment variables.</summary>
    public required Variables Env { get; init; }

    /// <summary>True if standard input is a terminal, so that somebody can answer a question.</summary>
    public bool InIsTerminal { get; init; }

    /// <summary>True if standard output is a terminal, so that tables and live views make sense.</summary>
    public bool OutIsTerminal { get; init; }

    /// <summary>True if standard error is a terminal, so that progress bars make sense.</summary>
    public bool ErrIsTerminal { get; init; }

    /// <summary>The width of the terminal in characters, or how long lines may be without one.</summary>
    public int Width { get; init; } = 80;

    /// <summary>The clock of all timeouts, pauses and dates of a command. Nodes and routers have their own.</summary>
    public TimeProvider Time { get; init; } = TimeProvider.System;

    /// <summary>Cancelled by Ctrl-C or SIGTERM.</summary>
    public CancellationToken Stop { get; init; }

    /// <summary>
    /// Standard output as UTF-8 text. It is buffered, and flushed at the end of the command or when a reader waits for a line.
    /// </summary>
    public TextWriter Out => _out ??= new StreamWriter(StdOut, Utf8, 16 << 10, leaveOpen: true) { NewLine = "\n" };

    /// <summary>Flushes <see cref="Out"/>, and syncs it if it is a file. For output that users keep, such as an export.</summary>
    /// <exception cref="IOException">The disk may lack any part of the output.</exception>
    public void SyncOut()
    {
        Out.Flush();
        using var output = StrictOut?.Invoke();
        PipeUpload.SyncIfFile(output ?? StdOut);
    }

    /// <summary>Writes a message to standard error. On a terminal, long lines are wrapped between words.</summary>
    public void Tell(string message) => Err.WriteLine(ErrIsTerminal ? Prose.Wrap(message, Width, 2) : message);
}
