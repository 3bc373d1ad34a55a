using Amazon.Runtime;
using Amazon.S3;
using Flotilla.Backup.Stores;
using Flotilla.Cli.Certificates;
using Flotilla.Cli.Commands;
using Flotilla.Cli.Flags;

namespace Flotilla.Cli.Backups;

/// <summary>
/// Flags for an object store. The endpoint and the key must be given, unless <c>--s3-cloud-credentials</c> searches for a key.
/// </summary>
internal static class S3Flags
{
    private static readonly Flag<string> Endpoint = new(
        "--s3-endpoint", "URL", "The object store, such as https://s3.eu-west-1.amazonaws.com", ReadUrl);
    private static readonly Flag<string> Region = new("--s3-region", "NAME", "The region of the bucket", ReadWord, "us-east-1");
    private static readonly Flag<string> AccessKey = new("--s3-access-key", "ID", "The id of the access key", ReadWord);
    private static readonly Flag<string> SecretKeyFile = new("--s3-secret-key-file", "FILE", "File with the secret key", Readers.SomeText);
    private static readonly Toggle CloudCredentials = new(
        "--s3-cloud-credentials", "Instead of a key, use AWS environment variables, web identity (IRSA), profiles or instance metadata");
    private static readonly Flag<TimeSpan> GiveUpAfter = new(
        "--s3-give-up-after", "TIME", "Stop if the object store fails for this long",
        Readers.Time(TimeSpan.FromSeconds(1), TimeSpan.FromDays(1)), "5m");
    private static readonly Flag<string> Addressing = new(
        "--s3-addressing", "STYLE", "path for HOST/BUCKET, or virtual for BUCKET.HOST", Readers.OneOf("path", "virtual"), "path");
    private static readonly Flag<string> Encryption = new(
        "--s3-encryption", "KIND", "Server-side encryption: AES256, aws:kms or aws:kms:dsse [default: that of the bucket]",
        Readers.OneOf("AES256", "aws:kms", "aws:kms:dsse"));
    private static readonly Flag<string> KmsKey = new("--s3-kms-key", "ID", "With aws:kms, the id or ARN of the key", ReadWord);
    private static readonly Flag<long> PartSize = new(
        "--s3-part-size", "SIZE", "An upload has up to 10,000 parts of this size [default: depends on the size of the cluster]",
        Readers.Size(5 << 20, S3Upload.MaxPartBytes));

    /// <summary>The flags that reach a store.</summary>
    public static IReadOnlyList<Flag> ForReading { get; } =
        [Endpoint, Region, Addressing, AccessKey, SecretKeyFile, CloudCredentials, GiveUpAfter];

    /// <summary>The flags for new objects.</summary>
    public static IReadOnlyList<Flag> ForWriting { get; } = [Encryption, KmsKey, PartSize];

    /// <summary>The store that the flags describe. Sends no request.</summary>
    public static S3Store Open(Invocation invocation, string bucket, string folder)
    {
        var endpoint = invocation.Get(Endpoint);
        var isVirtual = invocation.Get(Addressing) == "virtual";
        if (isVirtual && !FitsHostName(bucket, new Uri(endpoint)))
        {
            throw new UsageException($"{Addressing.Name} virtual needs a host's name in {Endpoint.Name}, and a bucket of a-z, 0-9 and -");
        }

        var encryption = invocation.TryGet(Encryption, out var kind) ? kind : null;
        if (invocation.Has(KmsKey) && (encryption is null or "AES256"))
        {
            throw new UsageException($"{KmsKey.Name} needs {Encryption.Name} aws:kms");
        }

        var key = KeyOf(invocation);
        if (key is not null)
        {
            // Even with an explicit key, the AWS SDK would query the EC2 instance metadata service for settings that it lacks.
            Environment.SetEnvironmentVariable("AWS_EC2_METADATA_DISABLED", "true");
        }

        try
        {
            var config = new AmazonS3Config
            {
                ServiceURL = endpoint,
                AuthenticationRegion = invocation.Get(Region),
                ForcePathStyle = !isVirtual,
                HttpClientFactory = new S3Http(),
                MaxErrorRetry = 0,

                // Few stores know AWS's newer checksums. Parts have an MD5, and the backup has checksums of its own.
                RequestChecksumCalculation = RequestChecksumCalculation.WHEN_REQUIRED,
                ResponseChecksumValidation = ResponseChecksumValidation.WHEN_REQUIRED,
            };
            var timeout = invocation.Get(GiveUpAfter);
            var cloud = key is null ? new S3CloudCredentials(timeout, invocation.Shell.Time, invocation.Warn) : null;
            var retries = new S3Retries(endpoint, timeout, invocation.Shell.Time, invocation.Warn) { Credentials = cloud };
            return new S3Store(new AmazonS3Client((AWSCredentials?)key ?? cloud, config), retries, bucket, folder)
            {
                Encryption = encryption,
                KmsKey = invocation.TryGet(KmsKey, out var kmsKey) ? kmsKey : null,
                PartBytes = invocation.TryGet(PartSize, out var partBytes) ? (int)partBytes : null,
                Warn = invocation.Warn,
            };
        }
        catch (Exception problem) when (problem is AmazonClientException or TypeInitializationException or InvalidOperationException)
        {
            throw new UsageException($"the AWS SDK can't use its variables or its files in ~/.aws: {problem.GetBaseException().Message}");
        }
    }

    // Whether BUCKET.HOST is a valid host name. If it is not, the SDK would silently fall back to path-style addressing.
    private static bool FitsHostName(string bucket, Uri endpoint) => endpoint.HostNameType == UriHostNameType.Dns
        && bucket.Length is >= 3 and <= 63 && bucket.All(static c => char.IsAsciiLetterLower(c) || char.IsAsciiDigit(c) || c == '-');

    /// <summary>Reads the access key that the flags give. Null with <c>--s3-cloud-credentials</c>.</summary>
    private static BasicAWSCredentials? KeyOf(Invocation invocation)
    {
        if (invocation.Get(CloudCredentials))
        {
            return invocation.Has(AccessKey) || invocation.Has(SecretKeyFile)
                ? throw new UsageException($"give {CloudCredentials.Name} or an access key, not both")
                : null;
        }

        var id = invocation.Get(AccessKey);
        var file = invocation.Get(SecretKeyFile);
        try
        {
            using var reader = File.OpenText(file);
            var text = new char[1024];
            var length = reader.ReadBlock(text);
            Secrets.Check(invocation.Shell, file, "secret key");
            var isWholeFile = length < text.Length;
            var secret = text.AsSpan(0, length).Trim();
            if (!isWholeFile || secret.IsEmpty || secret.Contains('\n'))
            {
                throw new UsageException($"{SecretKeyFile.Name}: {file} must have the secret key as its only line");
            }

            return new BasicAWSCredentials(id, secret.ToString());
        }
        catch (Exception problem) when (problem is IOException or UnauthorizedAccessException)
        {
            throw new UsageException($"{SecretKeyFile.Name}: {problem.Message}");
        }
    }

    private static bool ReadUrl(string text, out string value, out string expected)
    {
        value = text;
        expected = "expected https://HOST or http://HOST:PORT";
        return Uri.TryCreate(text, UriKind.Absolute, out var url) && url is { Scheme: "http" or "https", UserInfo: "", Query: "" };
    }

    private static bool ReadWord(string text, out string value, out string expected)
    {
        value = text;
        expected = "expected ASCII without spaces";
        return text.Length > 0 && !text.AsSpan().ContainsAnyExceptInRange('!', '~');
    }
}
