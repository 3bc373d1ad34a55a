using System.Collections.Concurrent;
using Microsoft.Extensions.Logging;

namespace Flotilla.Extensions.Tests;

/// <summary>Keeps what an application logs at a level or above. Thread-safe.</summary>
internal sealed class LogLines(LogLevel level = LogLevel.Warning) : ILoggerProvider, ILogger
{
    public ConcurrentQueue<(int Id, string Text, Exception? Failure)> All { get; } = [];

    public Notifier Added { get; } = new();

    public ILogger CreateLogger(string categoryName) => this;

    public IDisposable? BeginScope<TState>(TState state)
        where TState : notnull => null;

    public bool IsEnabled(LogLevel logLevel) => logLevel >= level;

    public void Log<TState>(
        LogLevel logLevel, EventId eventId, TState state, Exception? exception, Func<TState, Exception?, string> formatter)
    {
        if (IsEnabled(logLevel))
        {
            All.Enqueue((eventId.Id, formatter(state, exception), exception));
            Added.Notify();
        }
    }

    public void Dispose()
    {
        // The test reads the lines after the application has exited.
    }
}
