using Flotilla.Contracts.Security;

namespace Flotilla.Node;

/// <summary>The options that nodes and routers have in common.</summary>
public interface IProcessOptions
{
    /// <inheritdoc cref="NodeOptions.Lab"/>
    LabLink Lab { get; }

    /// <inheritdoc cref="NodeOptions.Credentials"/>
    Credentials? Credentials { get; }

    /// <inheritdoc cref="NodeOptions.Auth"/>
    AuthOptions Auth { get; }

    /// <inheritdoc cref="NodeOptions.MaxWatches"/>
    int? MaxWatches { get; }

    /// <inheritdoc cref="NodeOptions.RequestTimeout"/>
    TimeSpan RequestTimeout { get; }

    /// <inheritdoc cref="NodeOptions.SlowRequest"/>
    TimeSpan SlowRequest { get; }
}
