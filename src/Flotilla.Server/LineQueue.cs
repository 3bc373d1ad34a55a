using System.Text;
using Flotilla.Machines.Disk;

namespace Flotilla.Server;

#pragma warning disable RS0030 // This class writes to the terminal of a real process. The simulator has its own logger.

/// <summary>
/// Writes text without blocking the caller. The text goes into a bounded queue, and a dedicated thread writes it, so a paused terminal
/// (Ctrl-S) or a pipe that nobody reads blocks only that thread. A full queue drops its oldest lines, and logs how many. The newest lines
/// are kept, because they say why a process exits. Thread-safe.
/// </summary>
public sealed class LineQueue : TextWriter
{
    /// <summary>The most characters in the queue.</summary>
    internal const int MaxChars = 1 << 20;

    /// <summary>How long <c>Dispose</c> waits for the reader.</summary>
    private const int DrainTimeoutMs = 2000;

    private readonly object _lock = new();
    private readonly Stream _output;
    private readonly Queue<string> _waiting = new();
    private int _waitingChars;
    private long _droppedLines;
    private volatile string? _failure;
    private bool _isWriting;
    private bool _isDisposed;

    /// <summary>Starts to write to <paramref name="to"/>. The queue does not own the stream.</summary>
    public LineQueue(Stream to)
    {
        _output = to;
        CoreNewLine = ['\n'];
        new Thread(Run) { IsBackground = true, Name = "log" }.Start();
    }

    /// <inheritdoc/>
    public override Encoding Encoding => Encoding.UTF8;

    /// <summary>
    /// True after <c>Dispose</c> if the last text could not be written. Another write to the stream would then block for ever.
    /// </summary>
    public bool IsStuck { get; private set; }

    /// <summary>Why lines are being lost at present, with the remedy; null if no lines are being lost.</summary>
    public string? Problem
    {
        get
        {
            lock (_lock)
            {
                if (_failure is { } failure)
                {
                    return failure;
                }

                return _droppedLines > 0
                    ? $"nobody reads it, and {_droppedLines} lines are lost. Restart the program that reads it"
                    : null;
            }
        }
    }

    /// <inheritdoc/>
    public override void Write(char value) => Write(value.ToString());

    /// <inheritdoc/>
    public override void Write(char[] buffer, int index, int count) => Write(new string(buffer, index, count));

    /// <summary>Adds a line. Escapes control characters, because part of the text may come from another process.</summary>
    public override void WriteLine(string? value) => Write(Printable.Lines(value ?? "") + "\n");

    /// <summary>Adds text.</summary>
    public override void Write(string? value)
    {
        lock (_lock)
        {
            if (string.IsNullOrEmpty(value) || _isDisposed)
            {
                return;
            }

            _waiting.Enqueue(value);
            _waitingChars += value.Length;
            while (_waitingChars > MaxChars && _waiting.Count > 1)
            {
                _waitingChars -= _waiting.Dequeue().Length;
                _droppedLines++;
            }

            Monitor.PulseAll(_lock);
        }
    }

    /// <summary>Writes the rest of the queue, for two seconds at most.</summary>
    protected override void Dispose(bool disposing)
    {
        lock (_lock)
        {
            _isDisposed = true;
            Monitor.PulseAll(_lock);
            var deadline = Environment.TickCount64 + DrainTimeoutMs;
            while (_waiting.Count > 0 || _isWriting)
            {
                var leftMs = deadline - Environment.TickCount64;
                if (leftMs <= 0)
                {
                    IsStuck = true;
                    break;
                }

                Monitor.Wait(_lock, (int)leftMs);
            }
        }

        base.Dispose(disposing);
    }

    private void Run()
    {
        while (Take() is { } text)
        {
            try
            {
                _output.Write(Encoding.UTF8.GetBytes(text));
                _output.Flush();
                _failure = null;
            }
            catch (Exception e)
            {
                // The reader is gone, the disk is full, or the file has reached its limit. A node must not stop because of its log.
                _failure = NoSpace.ReasonOf(e);
            }
        }
    }

    /// <summary>The next text to write; null at the end.</summary>
    private string? Take()
    {
        lock (_lock)
        {
            _isWriting = false;
            Monitor.PulseAll(_lock);
            while (_waiting.Count == 0)
            {
                if (_isDisposed)
                {
                    return null;
                }

                Monitor.Wait(_lock);
            }

            _isWriting = true;
            if (_droppedLines > 0)
            {
                var dropped = _droppedLines;
                _droppedLines = 0;
                return $"{DateTime.UtcNow:yyyy-MM-ddTHH:mm:ss.fffZ} warn 3010 {dropped} lines are missing here, "
                    + "since nobody read them in time.\n";
            }

            var text = _waiting.Dequeue();
            _waitingChars -= text.Length;
            return text;
        }
    }
}
