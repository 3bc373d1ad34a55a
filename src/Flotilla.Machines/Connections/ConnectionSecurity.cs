using System.Net;
using Flotilla.Contracts.Security;

namespace Flotilla.Machines.Connections;

/// <summary>How a connection is secured. Each of its HTTP requests has this object among its ASP.NET Core features.</summary>
/// <param name="credentials">Determines which certificates are revoked; null for none.</param>
/// <param name="made">When the peer's certificate was issued.</param>
public sealed class ConnectionSecurity(Credentials? credentials = null, DateTimeOffset made = default)
{
    private readonly Identity? _certifiedIdentity;

    /// <summary>The other side's address; null if unknown.</summary>
    public IPAddress? From { get; init; }

    /// <summary>Whether the connection is encrypted.</summary>
    public bool IsTls { get; init; }

    /// <summary>
    /// The identity in the peer's certificate, which the cluster's CA has signed; null if there is no certificate or it is revoked.
    /// </summary>
    public Identity? Identity
    {
        get => RevocationReason is null ? _certifiedIdentity : null;
        init => _certifiedIdentity = value;
    }

    /// <summary>The identity in the peer's certificate and its time of issue, even if it is revoked; null without a certificate.</summary>
    public (Identity Identity, DateTimeOffset IssuedAt)? Certificate => _certifiedIdentity is { } identity ? (identity, made) : null;

    /// <summary>Whether the peer has presented this process's own certificate, or a newer one for the same identity.</summary>
    public bool IsOwn
    {
        get
        {
            var ownCertificates = credentials?.Recent;
            if (ownCertificates?.Own is null || Identity is not { } peer)
            {
                return false;
            }

            var ownIssuedAt = DateOfMaking.Of(ownCertificates.Own.TargetCertificate);
            return peer == ownCertificates.Identity && made >= ownIssuedAt;
        }
    }

    /// <summary>Why the client's certificate is not trusted; null if it is, or if there is none.</summary>
    public string? Refusal
    {
        get => field ?? RevocationReason; // A reason from the handshake, or else a later revocation.
        init;
    }

    /// <summary>What the application knows about the client, cached for the next request. Any thread may replace it.</summary>
    public object? Client { get; set; }

    /// <summary>
    /// Why the peer's certificate is revoked; null if it is not. Checked at each use, because a revocation may come at any time.
    /// </summary>
    private string? RevocationReason => _certifiedIdentity is { } identity ? credentials?.Revocations?.Invoke(identity, made) : null;

    internal static ConnectionSecurity Of(ServerHandshake handshake, Credentials credentials, IPAddress? from) =>
        new(credentials, handshake.Made) { From = from, IsTls = true, Identity = handshake.Identity, Refusal = handshake.Refusal };
}
