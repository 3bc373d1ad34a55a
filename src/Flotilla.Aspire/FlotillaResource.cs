using Aspire.Hosting.ApplicationModel;
using Flotilla.Local;

namespace Flotilla.Aspire;

/// <summary>An Aspire resource that represents a local Flotilla node.</summary>
public sealed class FlotillaResource : ExecutableResource, IResourceWithConnectionString
{
    internal FlotillaResource(string name, string folder)
        : base(name, LocalProgram.Host, folder)
    {
    }

    /// <summary>Gets the HTTP endpoint, which serves the .NET client and the web console.</summary>
    public EndpointReference Http => field ??= new EndpointReference(this, "http");

    /// <summary>Gets the endpoint for gRPC clients.</summary>
    public EndpointReference Rpc => field ??= new EndpointReference(this, "rpc");

    /// <summary>Gets the endpoint for Redis clients.</summary>
    public EndpointReference Redis => field ??= new EndpointReference(this, "redis");

    /// <inheritdoc/>
    public ReferenceExpression ConnectionStringExpression =>
        Published?.ConnectionStringExpression ?? ReferenceExpression.Create($"{Http.Property(EndpointProperty.HostAndPort)}");

    /// <summary>The parameter that stands for this node in a published application.</summary>
    internal IResourceWithConnectionString? Published { get; set; }
}
