using System.Threading.Channels;
using Flotilla.Client;
using Microsoft.Extensions.Configuration;
using Microsoft.Extensions.Logging;
using Microsoft.Extensions.Logging.Abstractions;
using Microsoft.Extensions.Options;

namespace Flotilla.Extensions;

/// <summary>
/// Provides an application's configuration settings from the records under a prefix. After any change it reads all of them again, as one
/// snapshot, so that the settings of one atomic batch change together. The last good settings stay in effect while the new ones can't be
/// read, or would make options invalid.
/// </summary>
internal sealed partial class FlotillaConfigurationProvider : ConfigurationProvider, IDisposable
{
    private static readonly TimeSpan RetryPause = TimeSpan.FromSeconds(1);

    // Refused settings can become valid without a change of their own records, such as by a setting from a file.
    private static readonly TimeSpan RefusedPause = TimeSpan.FromSeconds(10);

    private readonly Source _source;
    private readonly CancellationTokenSource _closed = new();
    private readonly Channel<bool> _readRequests = Channel.CreateBounded<bool>(1);
    private readonly ITimer _retry;

    // One read at a time, or an earlier state could replace a later one. It also guards the fields below.
    private readonly SemaphoreSlim _readLock = new(1);
    private StoredSettings _published = StoredSettings.None;
    private StoredSettings? _rolledBack; // Settings that a listener has refused. They are not published again.
    private SettingsValidator? _validator;

    private volatile StoredSettings _shown = StoredSettings.None.Copy(); // The published settings, and what the application has set since.
    private volatile Connection? _connection;
    private volatile string? _refusal;
    private bool _isLoaded;

    private FlotillaConfigurationProvider(Source source)
    {
        _source = source;
        _retry = source.Time.CreateTimer(_ => ReadSoon(), state: null, Timeout.InfiniteTimeSpan, Timeout.InfiniteTimeSpan);
        Detached.Start(FollowAsync);
    }

    /// <summary>Why the application does not have the stored settings; null if it has them, as far as is known.</summary>
    public string? Problem => _refusal is { } refusal ? $"new settings were refused: {refusal}" : _connection?.Watch.Problem;

    /// <summary>Set once the application has loggers.</summary>
    public ILogger Logger { get; set; } = NullLogger.Instance;

    /// <inheritdoc/>
    public override bool TryGet(string key, out string? value)
    {
        if (SettingsPreview.Of(this) is not { } preview)
        {
            return PinnedSettings.Of(this, _shown).TryGet(key, out value);
        }

        preview.NamesRead.Add(key);
        return preview.Settings.TryGet(key, out value);
    }

    /// <inheritdoc/>
    public override IEnumerable<string> GetChildKeys(IEnumerable<string> earlierKeys, string? parentPath) =>
        (SettingsPreview.Of(this)?.Settings ?? PinnedSettings.Of(this, _shown)).GetChildKeys(earlierKeys, parentPath);

    /// <inheritdoc/>
    public override void Set(string key, string? value) => _shown.Set(key, value);

    /// <inheritdoc/>
    public override void Load()
    {
        try
        {
            ReadAndStartWatch();
        }
        catch (Exception failure) when (_source.CanWaitForBuild(failure))
        {
            return; // FinishLoading tries again, and throws.
        }
    }

    /// <summary>Called when the host is built. A test host has then added its settings, which may name another cluster.</summary>
    public void FinishLoading()
    {
        if (_connection is { } earlier && earlier.Text != ConnectionString())
        {
            // The connection string has changed, so discard the settings that were read with the earlier one.
            earlier.Dispose();
            Exclusively(() => Publish(StoredSettings.None));
            _connection = null;
            _isLoaded = false;
        }

        if (!_isLoaded)
        {
            ReadAndStartWatch();
            OnReload();
        }
    }

    /// <summary>Validates the present settings, and from now on each change before it is published.</summary>
    /// <exception cref="InvalidDataException">A setting makes options invalid.</exception>
    public void ValidateWith(IReadOnlyList<RegisteredOptions> options) => Exclusively(() =>
    {
        _validator = new SettingsValidator(this, options);
        _validator.Validate(StoredSettings.None, _published);
    });

    /// <inheritdoc/>
    public void Dispose()
    {
        _closed.Cancel();
        _readRequests.Writer.TryComplete();
        _retry.Dispose();
        _connection?.Dispose();
    }

    /// <summary>Whether the binder, a validation or the logging has refused a value.</summary>
    private static bool IsAboutSetting(Exception failure) => failure switch
    {
        AggregateException all => all.InnerExceptions.Any(IsAboutSetting),
        InvalidOperationException { Source: { } source } => source.StartsWith("Microsoft.Extensions.", StringComparison.Ordinal),
        _ => failure is OptionsValidationException,
    };

    // Looks up the connection string without this provider's settings, because a stored setting must not redirect the connection.
    private string ConnectionString()
    {
        using var hidden = new SettingsPreview(this, StoredSettings.None);
        return _source.ConnectionString();
    }

    private Connection Connect()
    {
        var text = ConnectionString();
        var database = FlotillaDatabase.Connect(text, _source.Token, _source.Time);
        var snapshot = new PrefixSnapshot(database, _source.Prefix);
        return new Connection(text, database, snapshot, new EndlessWatch(database, _source.Prefix, OnChange, ReadSoon, () => Logger));

        void OnChange(FlotillaChange change)
        {
            snapshot.NoteChange(change.Key);
            ReadSoon();
        }
    }

    private void ReadAndStartWatch()
    {
        var connection = _connection ??= Connect();
        try
        {
            Detached.Wait(() => ReadFirstAsync(connection));
        }
        catch (FlotillaException) when (_source.IsOptional)
        {
            ReadSoon();
        }

        _isLoaded = true;
        connection.Watch.Start();
    }

    private async Task ReadFirstAsync(Connection connection)
    {
        // This read throws what would fail the start, before a watch runs that nobody would dispose of.
        await ReadAsync(connection);

        // A snapshot needs the watch to notice short-lived records, so the application starts with the result of a second read.
        connection.Watch.Start();
        await connection.Watch.Begun.WaitAsync(EndlessWatch.LongestSilence, _source.Time, _closed.Token)
            .ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        await ReadAsync(connection);
    }

    private void ReadSoon() => _readRequests.Writer.TryWrite(true);

    private async Task FollowAsync()
    {
        string? loggedCode = null;
        await foreach (var _ in _readRequests.Reader.ReadAllAsync(CancellationToken.None))
        {
            try
            {
                if (_connection is { } connection && await ReadAsync(connection) is { } change)
                {
                    NotifyListeners(change.Before, change.After);
                }

                loggedCode = null;
            }
            catch (Exception) when (_closed.IsCancellationRequested)
            {
                return;
            }
            catch (ObjectDisposedException)
            {
                continue; // FinishLoading has replaced the connection.
            }
            catch (FlotillaException failure) when (failure.Code is not "wrong_type")
            {
                // Log each error code once in a row. A failure before the application has loggers does not count as logged.
                if (failure.Code != loggedCode && Logger is not NullLogger)
                {
                    loggedCode = failure.Code;
                    LogUnread(Logger, _source.Prefix, failure.Reason());
                }

                await Task.Delay(RetryPause, _source.Time, _closed.Token).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
                ReadSoon();
            }
            catch (Exception failure)
            {
                Refuse(failure);
                _retry.Change(RefusedPause, Timeout.InfiniteTimeSpan);
            }
        }
    }

    /// <summary>Reads, validates and publishes the settings. Returns null if nothing has changed.</summary>
    private async Task<(StoredSettings Before, StoredSettings After)?> ReadAsync(Connection connection)
    {
        await _readLock.WaitAsync(_closed.Token);
        try
        {
            var before = _published;
            var after = StoredSettings.Of(await connection.Snapshot.ReadAsync(_closed.Token), _source.Prefix);
            var isStillRolledBack = _rolledBack?.ChangesSince(after).Count == 0;
            if (isStillRolledBack)
            {
                return null;
            }

            _rolledBack = null;
            var hasChanged = after.ChangesSince(before).Count > 0;
            if (hasChanged)
            {
                _validator?.Validate(before, after);
                Publish(after);
            }

            var earlierRefusal = Interlocked.Exchange(ref _refusal, null);
            if (earlierRefusal is not null)
            {
                LogAccepted(Logger, _source.Prefix);
            }

            return hasChanged ? (before, after) : null;
        }
        finally
        {
            _readLock.Release();
        }
    }

    /// <summary>
    /// Calls the listeners, and takes the change back if one of them can't bind it. That covers what validation does not know: the
    /// application's own listeners, and the options of an application without Flotilla's services.
    /// </summary>
    private void NotifyListeners(StoredSettings before, StoredSettings after)
    {
        if (TryReload() is not { } failure)
        {
            return;
        }

        if (!IsAboutSetting(failure))
        {
            LogListenerFailed(Logger, _source.Prefix, failure);
            return;
        }

        Exclusively(() =>
        {
            if (_published == after)
            {
                _rolledBack = after;
                Publish(before);
            }
        });
        _ = TryReload();
        var records = after.ChangesSince(before).Take(5).Select(name => after.RecordOf(name) ?? before.RecordOf(name));
        var cause = SettingsValidator.WithoutValues(failure);
        Refuse(new InvalidDataException($"The setting {string.Join(" or ", records)} can't be bound.", cause));
    }

    private Exception? TryReload()
    {
        try
        {
            OnReload();
            return null;
        }
        catch (Exception failure)
        {
            return failure;
        }
    }

    private void Publish(StoredSettings settings)
    {
        _published = settings;
        _shown = settings.Copy();
    }

    private void Refuse(Exception failure)
    {
        var earlierRefusal = Interlocked.Exchange(ref _refusal, failure.Message);
        if (earlierRefusal != failure.Message)
        {
            LogRefused(Logger, _source.Prefix, failure.Message, failure.InnerException);
        }
    }

    private void Exclusively(Action work)
    {
        _readLock.Wait(_closed.Token);
        try
        {
            work();
        }
        finally
        {
            _readLock.Release();
        }
    }

    [LoggerMessage(10, LogLevel.Warning, "The settings under {Prefix} can't be read. The previous settings stay in effect: {Reason}")]
    private static partial void LogUnread(ILogger logger, string prefix, string reason);

    [LoggerMessage(11, LogLevel.Error, "The new settings under {Prefix} are invalid. The previous settings stay in effect: {Reason}")]
    private static partial void LogRefused(ILogger logger, string prefix, string reason, Exception? cause);

    [LoggerMessage(12, LogLevel.Information, "The settings under {Prefix} are valid again.")]
    private static partial void LogAccepted(ILogger logger, string prefix);

    [LoggerMessage(13, LogLevel.Error, "The new settings under {Prefix} are in effect, but a listener of the application has failed.")]
    private static partial void LogListenerFailed(ILogger logger, string prefix, Exception failure);

    /// <summary>Where the settings are.</summary>
    internal sealed record Source(
        Func<string> ConnectionString, string Prefix, bool IsOptional, TimeProvider Time, Func<string>? Token = null) : IConfigurationSource
    {
        /// <summary>Whether a failure of the first read may wait for <see cref="FinishLoading"/>.</summary>
        public Func<Exception, bool> CanWaitForBuild { get; init; } = static _ => false;

        /// <inheritdoc/>
        public override string ToString() => $"Flotilla {Prefix}";

        /// <inheritdoc/>
        public IConfigurationProvider Build(IConfigurationBuilder builder) => new FlotillaConfigurationProvider(this);
    }

    private sealed record Connection(string Text, FlotillaDatabase Database, PrefixSnapshot Snapshot, EndlessWatch Watch) : IDisposable
    {
        public void Dispose()
        {
            Watch.Dispose();
            Database.Dispose();
        }
    }
}
