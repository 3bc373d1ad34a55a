using System.Globalization;
using System.Text;
using Microsoft.Extensions.Logging;

namespace Flotilla.Server;

/// <summary>
/// Logs plain lines: time in UTC, level, event id, message. Escapes control characters, because names and reasons may come from
/// another process. Logs information and above, but only warnings and above from the framework. Thread-safe. Does not own the
/// writer, which must not block (<see cref="LineQueue"/>).
/// </summary>
public sealed class TextLoggerFactory(TextWriter output) : ILoggerFactory
{
    private readonly Lock _lock = new();

    /// <summary>Why lines are lost at present, with the remedy; null if no lines are being lost.</summary>
    public string? Problem => (output as LineQueue)?.Problem;

    /// <inheritdoc/>
    public ILogger CreateLogger(string categoryName)
    {
        ArgumentNullException.ThrowIfNull(categoryName);
        var isFlotillaCategory = categoryName.StartsWith("Flotilla", StringComparison.Ordinal);
        return new TextLogger(this, isFlotillaCategory ? LogLevel.Information : LogLevel.Warning);
    }

    /// <inheritdoc/>
    public void AddProvider(ILoggerProvider provider) => throw new NotSupportedException("There is one destination: the text writer.");

    /// <inheritdoc/>
    public void Dispose()
    {
        lock (_lock)
        {
            output.Flush();
        }
    }

    private void Write(string line)
    {
        lock (_lock)
        {
            try
            {
                output.WriteLine(line);
                output.Flush();
            }
            catch (Exception e) when (e is IOException or ObjectDisposedException)
            {
                // The reader of the log is gone. The node continues without it.
            }
        }
    }

    private sealed class TextLogger(TextLoggerFactory factory, LogLevel minLevel) : ILogger
    {
        public IDisposable? BeginScope<TState>(TState state)
            where TState : notnull => null;

        public bool IsEnabled(LogLevel logLevel) => logLevel >= minLevel && logLevel != LogLevel.None;

        public void Log<TState>(
            LogLevel logLevel, EventId eventId, TState state, Exception? exception, Func<TState, Exception?, string> formatter)
        {
            if (!IsEnabled(logLevel))
            {
                return;
            }

            var line = new StringBuilder(160);
            var now = Machine.Current.GetUtcNow();
            line.Append(CultureInfo.InvariantCulture, $"{now:yyyy-MM-ddTHH:mm:ss.fffZ} {Name(logLevel)} {eventId.Id} ");
            line.Append(Printable.Field(formatter(state, exception)));
            if (exception is not null)
            {
                // Indented, so that text from another process can't pass for a line of this log.
                line.Append("\n   ").Append(Printable.Lines(exception.ToString()).Replace("\n", "\n   ", StringComparison.Ordinal));
            }

            factory.Write(line.ToString());
        }

        private static string Name(LogLevel level) => level switch
        {
            LogLevel.Information => "info",
            LogLevel.Warning => "warn",
            LogLevel.Error => "error",
            LogLevel.Critical => "fatal",
            _ => "debug",
        };
    }
}
