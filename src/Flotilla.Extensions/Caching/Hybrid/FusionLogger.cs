using Microsoft.Extensions.Logging;
using ZiggyCreatures.Caching.Fusion;

namespace Flotilla.Extensions.Caching.Hybrid;

/// <summary>
/// The logger that FusionCache gets. FusionCache logs each call as Information, and names the entry's key in nearly every message. This
/// logger passes all these messages on as Debug. It repeats a warning or an error at its own level, without the key. Thread-safe.
/// </summary>
internal sealed class FusionLogger(ILogger<FusionCache> inner) : ILogger<FusionCache>
{
    private const string TemplateField = "{OriginalFormat}";

    /// <inheritdoc/>
    public IDisposable? BeginScope<TState>(TState state)
        where TState : notnull => inner.BeginScope(state);

    /// <inheritdoc/>
    public bool IsEnabled(LogLevel logLevel) => inner.IsEnabled(logLevel == LogLevel.Information ? LogLevel.Debug : logLevel);

    /// <inheritdoc/>
    public void Log<TState>(
        LogLevel logLevel, EventId eventId, TState state, Exception? exception, Func<TState, Exception?, string> formatter)
    {
        inner.Log(logLevel < LogLevel.Debug ? logLevel : LogLevel.Debug, eventId, state, exception, formatter);
        if (logLevel < LogLevel.Warning || state is not IReadOnlyList<KeyValuePair<string, object?>> fields)
        {
            return;
        }

        var template = fields.FirstOrDefault(static field => field.Key == TemplateField).Value as string ?? "";
        var values = fields.Where(static field => field.Key != TemplateField)
            .Select(static field => field.Key is "CacheKey" or "Tag" or "Entry" ? "hidden" : field.Value)
            .ToList();

        // The exception of a factory is the application's own. Any other, such as a serializer's, may quote the entry.
        if (exception is not null && !template.Contains("factory", StringComparison.Ordinal))
        {
            template += ": {Reason}";
            values.Add(exception.Reason());
            exception = null;
        }

#pragma warning disable CA1848, CA1873, CA2254 // The template is FusionCache's.
        inner.Log(logLevel, eventId, exception, template, [.. values]);
#pragma warning restore CA1848, CA1873, CA2254
    }
}
